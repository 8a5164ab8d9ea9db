//go:build !linux

package syncwatch

import "errors"

// SyncFileSystem flushes the file system that has a directory.
func SyncFileSystem(string) error { return errors.ErrUnsupported }
