package cyrus

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
)

// Volume is a copy of some of a node's data directories.
type Volume struct {
	dir   string
	parts []string
}

// Directories of a node.
var (
	Spool   = []string{"spool", "spool2"}
	AllData = []string{"conf", "sieve", "spool", "spool2", "archive", "meta"}
)

// Snapshot copies directories of a node, as a snapshot of its disk would. The node may run, but must be idle.
func (n *Node) Snapshot(parts []string) (Volume, error) {
	dir, err := os.MkdirTemp(n.rig.Dir, "volume")
	if err != nil {
		return Volume{}, err
	}
	return Volume{dir, parts}, copyParts(n.dir, dir, parts)
}

// Erase empties directories of a stopped node, as if their volume were not mounted. Its accounts stay.
func (n *Node) Erase(parts []string) error {
	if err := n.removeParts(parts); err != nil {
		return err
	}
	return n.configure()
}

// Mount replaces directories of a stopped node with a snapshot, which may be another node's.
func (n *Node) Mount(v Volume) error {
	if err := n.removeParts(v.parts); err != nil {
		return err
	}
	return copyParts(v.dir, n.dir, v.parts)
}

// MountUnnoticed is Mount for a restore that the cluster does not detect, such as one of single mailboxes. The node keeps the
// file with its restore counters.
func (n *Node) MountUnnoticed(v Volume) error {
	path := filepath.Join(n.dir, "conf/user/m/murder-marker.sub")
	counters, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return n.Mount(v)
	}
	if err == nil {
		err = n.Mount(v)
	}
	if err != nil {
		return err
	}

	const install = `install -d -o cyrus "${0%/*/*}" "${0%/*}" && install -o cyrus -m 600 /dev/stdin "$0"`
	cmd := exec.Command("sh", "-c", install, path)
	cmd.Stdin = bytes.NewReader(counters)
	return cmd.Run()
}

func (n *Node) removeParts(parts []string) error {
	for _, part := range parts {
		if err := os.RemoveAll(filepath.Join(n.dir, part)); err != nil && !errors.Is(err, syscall.EBUSY) { // a mount point is only emptied
			return err
		}
	}
	return nil
}

// The cluster's probes start and end Cyrus processes during a copy, and their files come and go. Cyrus also removes
// empty parents of a deleted mailbox, up to the partition (mailbox.c, mailbox_delete_cleanup).
var onlyVanished = regexp.MustCompile(`^(cp: .*/(conf/(socket|proc|lock)/.*|archive'|meta'): No such file or directory\n)+$`)

func copyParts(from, to string, parts []string) error {
	args := []string{"-a", "-t", to}
	for _, part := range parts {
		args = append(args, filepath.Join(from, part))
	}
	if out, err := exec.Command("cp", args...).CombinedOutput(); err != nil && !onlyVanished.Match(out) {
		return fmt.Errorf("copying %s: %w: %s", from, err, out)
	}
	return nil
}
