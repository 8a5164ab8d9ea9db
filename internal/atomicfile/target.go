package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
)

var (
	errNotRegular = errors.New("not a regular file: choose another path")
	errDangling   = errors.New("symbolic link to a missing file: create that file, or remove the link")
)

// Target returns the regular file, existing or not, that a write to path replaces. It follows symbolic links, and refuses
// whatever else a rename would destroy.
func Target(path string) (string, error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if _, err := os.Lstat(path); err == nil { // its volume may not be mounted
			return "", &fs.PathError{Op: "write", Path: path, Err: errDangling}
		}
		return path, nil
	case err != nil:
		return "", err
	case info.IsDir() || IsStream(path):
		return "", &fs.PathError{Op: "write", Path: path, Err: errNotRegular}
	}
	return filepath.EvalSymlinks(path)
}

// IsStream reports whether path can only be written in place: a pipe, a socket, a device, or a file descriptor such as
// /dev/stdout, even if that is redirected to a regular file.
func IsStream(path string) bool {
	if _, _, ok := descriptor(path); ok {
		return true
	}
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}

// OpenStream opens such a path for writing. A named pipe blocks it until there is a reader.
func OpenStream(path string) (*os.File, error) {
	fd, own, ok := descriptor(path)
	switch {
	case !ok:
		return os.OpenFile(path, os.O_WRONLY|syscall.O_NOCTTY, 0)
	case !own:
		return os.OpenFile(path, os.O_WRONLY|syscall.O_NOCTTY|os.O_APPEND, 0)
	}
	// Opening it by name would lose the file offset, and fail for a socket or another user's pipe (proc_pid_fd(5)).
	fd, err := syscall.Dup(fd)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), path), nil
}

// descriptorDir matches the directories that list a process's open files.
var descriptorDir = regexp.MustCompile(`^(?:/dev|/proc/(\d+)(?:/task/\d+)?)/fd$`)

// maxLinks ends a loop of symbolic links.
const maxLinks = 40

// descriptor returns the file descriptor that path leads to, and whether it belongs to this process.
func descriptor(path string) (fd int, own, ok bool) {
	for range maxLinks {
		dir, name := filepath.Split(path)
		if !filepath.IsAbs(dir) {
			wd, err := os.Getwd()
			if err != nil {
				break
			}
			dir = wd + "/" + dir // Join would resolve ".." before the links
		}
		dir, err := filepath.EvalSymlinks(dir)
		if err != nil {
			break
		}
		if m := descriptorDir.FindStringSubmatch(dir); m != nil {
			fd, err := strconv.Atoi(name)
			return fd, m[1] == "" || m[1] == strconv.Itoa(os.Getpid()), err == nil
		}
		if path, err = os.Readlink(path); err != nil {
			break
		}
		if !filepath.IsAbs(path) {
			path = dir + "/" + path
		}
	}
	return 0, false, false
}
