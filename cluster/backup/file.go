package backup

import (
	"bufio"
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
func Inspect(path string) (Info, error) {
	h, err := readHeader(path)
	return Info{File: path, ClusterID: h.ClusterID, Index: h.Index, Digest: h.Digest.String(), Version: h.ClusterVersion, Mailboxes: h.Mailboxes}, err
}

// Verify reads a whole backup, which checks its checksums, counts and digest.
func Verify(path string) (Info, error) {
	v, err := Read(path)
	if err != nil {
		return Info{}, err
	}
	i := Info{File: path, ClusterID: v.Setting(fsm.SettingClusterID), Index: v.Index(), Digest: v.Digest().String(),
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
func Read(path string) (*fsm.View, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	m, err := fsm.ReadSnapshot(bufio.NewReaderSize(f, 1<<20))
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", path, err)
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

// Save writes a backup atomically. "{index}" in path becomes the backup's log index.
func Save(path string, write func(io.Writer) error) (s Saved, err error) {
	part := strings.ReplaceAll(path, indexMark, "unfinished")
	s.Octets, err = atomicfile.Edit(part, 0o600, write)
	if err != nil {
		return s, fmt.Errorf("saving a backup: %w", err)
	}
	h, err := readHeader(part)
	if err != nil {
		return s, err
	}
	s.Index, s.File = h.Index, strings.ReplaceAll(path, indexMark, strconv.FormatUint(h.Index, 10))
	if s.File == part {
		return s, nil
	}
	return s, os.Rename(part, s.File)
}
