package syncwatch

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// SyncFileSystem flushes the file system that has a directory.
func SyncFileSystem(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()

	if err := unix.Syncfs(int(f.Fd())); err != nil {
		return fmt.Errorf("syncfs %s: %w", dir, err)
	}
	return nil
}
