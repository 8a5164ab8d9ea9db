//go:build unix

package storage

import "golang.org/x/sys/unix"

// diskSpace asks for the file system of a directory.
func diskSpace(dir string) Space {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil {
		return Space{}
	}
	return Space{uint64(s.Bavail) * uint64(s.Bsize), uint64(s.Blocks) * uint64(s.Bsize)}
}

// FreeSpace is what is left for this process on the file system of a directory, 0 if unknown.
func FreeSpace(dir string) uint64 { return diskSpace(dir).Free }
