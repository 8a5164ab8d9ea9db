// Package atomicfile writes files that are whole or not there: a crash leaves the old one.
package atomicfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Write makes fill write a file beside path, flushes it to disk, and renames it to path. It returns
// the size. On an error path is as it was. Only a regular file is replaced (see Target).
func Write(path string, mode os.FileMode, fill func(io.Writer) error) (size int64, err error) {
	if path, err = Target(path); err != nil {
		return 0, err
	}
	return write(path, func(f *os.File) error { return f.Chmod(mode) }, fill)
}

// write is Write; own gives the file its mode, owner and group.
func write(path string, own func(*os.File) error, fill func(io.Writer) error) (size int64, err error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return 0, err
	}
	defer func() {
		if err != nil {
			os.Remove(f.Name())
		}
	}()
	defer f.Close()
	if err := fill(f); err != nil {
		return 0, err
	}
	if err := errors.Join(own(f), f.Sync()); err != nil {
		return 0, fmt.Errorf("writing %s: %w", path, err)
	}
	info, err := f.Stat()
	if err != nil {
		return 0, fmt.Errorf("writing %s: %w", path, err)
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return 0, err
	}
	return info.Size(), SyncDir(filepath.Dir(path))
}

// SyncDir makes the names in a directory survive a power cut.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// WriteOwned is Write for a file that must have its owner and group before anyone can open it. An ID of -1 is the writer's.
func WriteOwned(path string, mode os.FileMode, uid, gid int, content []byte) error {
	path, err := Target(path)
	if err != nil {
		return err
	}

	own := func(f *os.File) error {
		if err := f.Chown(uid, gid); err != nil {
			return err
		}
		return f.Chmod(mode)
	}
	_, err = write(path, own, func(w io.Writer) error { _, err := w.Write(content); return err })
	return err
}

// Rename is os.Rename within a directory, flushed to disk.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}
