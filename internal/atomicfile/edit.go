package atomicfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Edit is Write for what a service reads and an administrator writes, often as root. A file that is there keeps its
// mode, owner and group, and a symbolic link stays one. A new one belongs to whom its directory belongs: its group can
// read it if mode says so, unless that is only the writer's own.
func Edit(path string, mode os.FileMode, fill func(io.Writer) error) (size int64, err error) {
	if path, err = Target(path); err != nil {
		return 0, err
	}
	old, err := os.Stat(path)
	switch {
	case err == nil:
		return write(path, func(f *os.File) error { return errors.Join(giveLike(f.Name(), path), f.Chmod(old.Mode().Perm())) }, fill)
	case !errors.Is(err, fs.ErrNotExist):
		return 0, err
	}
	return write(path, func(f *os.File) error {
		dir := filepath.Dir(path)
		if err := giveLike(f.Name(), dir); err != nil || groupOf(dir) == os.Getegid() {
			mode &^= 0o077
		}
		return f.Chmod(mode)
	}, fill)
}

// MkdirAll is os.MkdirAll, but what it makes belongs to whom the directory above belongs.
func MkdirAll(path string, mode os.FileMode) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	above := filepath.Dir(path)
	if err := MkdirAll(above, mode); err != nil {
		return err
	}
	if err := os.Mkdir(path, mode); err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return nil
	}
	return giveLike(path, above)
}

// GiveTree gives all that is below a directory to whom the directory belongs, if root has worked in it.
func GiveTree(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		}
		return giveLike(path, dir)
	})
}

// giveLike gives a file to owner and group of another. Only root can give to another owner; what counts is the group,
// by which others read.
func giveLike(path, other string) error {
	info, err := os.Stat(other)
	if err != nil {
		return err
	}
	of, ok := info.Sys().(*syscall.Stat_t)
	switch {
	case !ok:
		return errors.ErrUnsupported
	case os.Geteuid() == 0:
		return os.Lchown(path, int(of.Uid), int(of.Gid))
	case groupOf(path) == int(of.Gid):
		return nil
	}
	return os.Lchown(path, -1, int(of.Gid))
}

// groupOf returns -1 where that is not known.
func groupOf(path string) int {
	if info, err := os.Lstat(path); err == nil {
		if of, ok := info.Sys().(*syscall.Stat_t); ok {
			return int(of.Gid)
		}
	}
	return -1
}
