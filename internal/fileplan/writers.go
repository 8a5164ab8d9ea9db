package fileplan

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

const maxLinks = 40 // as in Linux: path_resolution(7)

// Writers are the users and groups, besides root, who may be able to change a file.
type Writers struct{ UIDs, GIDs []int }

// Check refuses a path if anyone else can change the file, or a directory or symbolic link that leads to it. This is
// like sshd's StrictModes. The file need not exist.
func (w Writers) Check(path string) error {
	if !filepath.IsAbs(path) {
		dir, err := os.Getwd()
		if err != nil {
			return err
		}
		path = dir + "/" + path // filepath.Abs would drop a link that is followed by ".."
	}

	at, links := "/", 0
	for rest := strings.Split(path, "/"); len(rest) > 0; {
		next := filepath.Join(at, rest[0])
		rest = rest[1:]
		info, err := os.Lstat(next)
		if errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err != nil {
			return err
		}

		// Others cannot replace an entry in a sticky directory, such as /tmp.
		isLink, sticky := info.Mode()&fs.ModeSymlink != 0, info.IsDir() && info.Mode()&fs.ModeSticky != 0
		if err := w.checkEntry(next, info, isLink || sticky); err != nil {
			return err
		}
		if !isLink {
			at = next
			continue
		}

		links++
		if links > maxLinks {
			return fmt.Errorf("%s: %w", path, syscall.ELOOP)
		}
		target, err := os.Readlink(next)
		if err != nil {
			return err
		}
		if filepath.IsAbs(target) {
			at = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}

	// Others can create a missing entry even in a sticky directory.
	info, err := os.Lstat(at)
	if err != nil {
		return err
	}
	return w.checkEntry(at, info, false)
}

func (w Writers) checkEntry(path string, info fs.FileInfo, onlyOwner bool) error {
	stat, ok := info.Sys().(*syscall.Stat_t)
	switch {
	case !ok:
		return fmt.Errorf("the owner of %s is unknown", path)
	case stat.Uid != 0 && !slices.Contains(w.UIDs, int(stat.Uid)):
		return fmt.Errorf("%s belongs to user %d", path, stat.Uid)
	case onlyOwner:
	case info.Mode()&0o002 != 0:
		return fmt.Errorf("%s is writable by all users", path)
	case info.Mode()&0o020 != 0 && stat.Gid != 0 && !slices.Contains(w.GIDs, int(stat.Gid)):
		return fmt.Errorf("%s is writable by group %d", path, stat.Gid)
	}
	return nil
}
