// Package fileplan changes a set of configuration files so that the change can be previewed, repeated and undone.
//
// A journal records each file's original before the file is replaced, and exists until Commit or Restore. The caller
// ensures that only one process uses a journal at a time.
package fileplan

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"murder/internal/atomicfile"
	"murder/internal/textfile"
)

// File is a file as it should be. An existing file keeps the mode, owner or group that is not given.
type File struct {
	Path         string
	Content      []byte
	Mode         fs.FileMode // the default for a new file is 0644, or 0600 if it is secret
	Owner, Group string
	Secret       bool // the diff shows only its name
}

// Plan is the difference between the wanted files and the disk.
type Plan struct {
	changes     []change
	journal     journal
	interrupted bool
}

type change struct {
	File
	target   string // Path with symbolic links resolved
	from, to state
}

type state struct {
	exists   bool
	content  string
	mode     fs.FileMode
	uid, gid int
}

func (s state) digest() string { return fmt.Sprintf("%x", sha256.Sum256([]byte(s.content))) }

// New compares the files with the disk, and writes nothing. Only the caller may be able to write the journal's directory.
func New(journalPath string, files []File) (*Plan, error) {
	j, err := readJournal(journalPath)
	if err != nil {
		return nil, err
	}
	p := &Plan{journal: j, interrupted: len(j.Files) > 0}

	paths := map[string]string{}
	for _, f := range files {
		c, err := compare(f)
		if err != nil {
			return nil, err
		}
		if other, ok := paths[c.target]; ok {
			return nil, fmt.Errorf("%s and %s are the same file: use separate files", other, f.Path)
		}
		paths[c.target] = f.Path
		if c.from != c.to {
			p.changes = append(p.changes, c)
		}
	}
	return p, nil
}

// Empty reports whether all files were already as wanted.
func (p *Plan) Empty() bool { return len(p.changes) == 0 }

// Interrupted reports whether an earlier Apply was neither committed nor restored. Services may then still run with the
// old files, even if the plan is empty.
func (p *Plan) Interrupted() bool { return p.interrupted }

// Changes reports whether this plan or an interrupted one changes the file.
func (p *Plan) Changes(path string) bool {
	target, err := resolve(path)
	planned := slices.ContainsFunc(p.changes, func(c change) bool { return c.target == target })
	return err == nil && (planned || p.journal.find(target) != nil)
}

func compare(f File) (c change, err error) {
	c.File = f
	if c.target, err = resolve(f.Path); err != nil {
		return c, err
	}
	if c.from, err = readState(c.target); err != nil {
		return c, err
	}

	c.to = c.from
	if !c.from.exists {
		c.to = state{exists: true, mode: 0o644, uid: -1, gid: -1}
		if f.Secret {
			c.to.mode = 0o600
		}
	}
	c.to.content, c.to.mode = string(f.Content), cmp.Or(f.Mode.Perm(), c.to.mode)
	if err := c.to.setOwner(f.Owner, f.Group); err != nil {
		return c, fmt.Errorf("%s: %w", f.Path, err)
	}
	return c, nil
}

func (s *state) setOwner(owner, group string) error {
	if owner != "" {
		u, err := user.Lookup(owner)
		if err != nil {
			return err
		}
		if s.uid, err = strconv.Atoi(u.Uid); err != nil {
			return err
		}
	}
	if group == "" {
		return nil
	}

	g, err := user.LookupGroup(group)
	if err != nil {
		return err
	}
	s.gid, err = strconv.Atoi(g.Gid)
	return err
}

// resolve returns a name for a file that is the same before and after the file is created.
func resolve(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	if path, err = atomicfile.Target(path); err != nil {
		return "", err
	}

	for missing := ""; ; path, missing = filepath.Dir(path), filepath.Join(filepath.Base(path), missing) {
		existing, err := filepath.EvalSymlinks(path)
		if !errors.Is(err, fs.ErrNotExist) {
			return filepath.Join(existing, missing), err
		}
	}
}

func readState(path string) (state, error) {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return state{}, nil
	}
	if err != nil {
		return state{}, err
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok || !info.Mode().IsRegular() {
		return state{}, fmt.Errorf("%s is not a regular file", path)
	}

	content, err := textfile.ReadRaw(path)
	return state{true, string(content), info.Mode().Perm(), int(stat.Uid), int(stat.Gid)}, err
}
