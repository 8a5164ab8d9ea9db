package backup

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"murder/fsm"
	"murder/internal/atomicfile"
)

// Info is what a backup holds.
type Info struct {
	File      string `json:"file"`
	ClusterID string `json:"cluster_id"`
	Index     uint64 `json:"index"`
	Digest    string `json:"digest"`
	Version   uint32 `json:"cluster_version"`
	Mailboxes uint64 `json:"mailboxes"`
	// Only Verify fills in the rest.
	Whole        bool     `json:"whole"`
	Reservations int      `json:"reservations,omitempty"`
	Conflicts    int      `json:"conflicts,omitempty"`
	Nodes        []string `json:"nodes,omitempty"`
}

// Inspect reads only the header of a backup.
func Inspect(r io.Reader) (Info, error) {
	h, err := fsm.ReadSnapshotHeader(r)
	return Info{ClusterID: h.ClusterID, Index: h.Index, Digest: h.Digest.String(), Version: h.ClusterVersion, Mailboxes: h.Mailboxes}, err
}

// Verify reads a whole backup, which checks its checksums, counts and digest.
func Verify(r io.Reader) (Info, error) {
	v, err := Read(r)
	if err != nil {
		return Info{}, err
	}
	i := Info{ClusterID: v.Setting(fsm.SettingClusterID), Index: v.Index(), Digest: v.Digest().String(),
		Version: v.ClusterVersion(), Mailboxes: uint64(v.Len()), Whole: true}
	for range v.Holds {
		i.Reservations++
	}
	for range v.Conflicts {
		i.Conflicts++
	}
	for n := range v.Nodes {
		i.Nodes = append(i.Nodes, n.ID)
	}
	return i, nil
}

func readHeader(path string) (h fsm.SnapshotHeader, err error) {
	f, err := os.Open(path)
	if err != nil {
		return h, err
	}
	defer f.Close()
	if h, err = fsm.ReadSnapshotHeader(f); err != nil {
		return h, fmt.Errorf("reading %s: %w", path, err)
	}
	return h, nil
}

// Read loads a backup into memory.
func Read(r io.Reader) (*fsm.View, error) {
	m, err := fsm.ReadSnapshot(bufio.NewReaderSize(r, 1<<20))
	if err != nil {
		return nil, err
	}
	return m.View(), nil
}

// Saved describes a new backup file.
type Saved struct {
	File   string `json:"file"`
	Index  uint64 `json:"index"`
	Octets int64  `json:"octets"`
}

// indexMark in the name of a backup stands for its index.
const indexMark = "{index}"

// Fetch returns the backup that source writes, if it is complete and intact. It is held in memory, compressed, so that a
// corrupt one replaces nothing, and a slow reader of a pipe does not run into the node's timeout.
func Fetch(source func(io.Writer) error) ([]byte, Saved, error) {
	var data bytes.Buffer
	if err := source(&data); err != nil {
		return nil, Saved{}, fmt.Errorf("saving a backup: %w", err)
	}
	h, err := fsm.CheckSnapshot(bytes.NewReader(data.Bytes()))
	if err != nil {
		return nil, Saved{}, fmt.Errorf("the node sent an unusable backup, so nothing was written: %w; try another node", err)
	}
	return data.Bytes(), Saved{Index: h.Index, Octets: int64(data.Len())}, nil
}

// Save writes a backup to a regular file atomically. "{index}" in path becomes the backup's log index.
func Save(path string, source func(io.Writer) error) (Saved, error) {
	data, s, err := Fetch(source)
	if err != nil {
		return s, err
	}
	s.File = strings.ReplaceAll(path, indexMark, strconv.FormatUint(s.Index, 10))
	_, err = atomicfile.Edit(s.File, 0o600, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
	if err != nil {
		return s, fmt.Errorf("saving a backup: %w", err)
	}
	return s, nil
}
