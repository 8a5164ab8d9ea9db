package cyrus

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// ReplaySyncLog runs sync_client until it has worked off the node's log, and before that the one of a killed sync_client.
func (n *Node) ReplaySyncLog() error {
	return errors.Join(n.replayOnce(), n.replayOnce())
}

func (n *Node) replayOnce() error {
	if slices.Compare(n.cyrus.version[:], []int{3, 4}) >= 0 {
		_, err := n.Exec("sync_client", "-L", "-R", "-1")
		return err
	}
	// Cyrus 3.2 lacks -1. This does what sync_log.c, sync_log_reader_begin, would.
	taken := filepath.Join(n.dir, "conf/sync/log-run")
	_, err := os.Stat(taken)
	if err != nil {
		err = os.Rename(filepath.Join(n.dir, "conf/sync/log"), taken)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if _, err := n.Exec("sync_client", "-L", "-R", "-f", taken); err != nil {
		return err
	}
	return os.Remove(taken)
}
