package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"murder/internal/atomicfile"
	"murder/internal/auth/pwhash"
	"murder/internal/textfile"
)

// File is a users file that is read again when it changes.
type File struct {
	watched
	Revocations Revocations // set it before the file is used
	users       atomic.Pointer[Users]
}

var (
	_ AccountSource = (*File)(nil)
	_ KeySource     = (*File)(nil)
)

// OpenFile reads a users file; canonical says who a name in it means, as Config.Canonical does for a login. What is
// wrong with single lines goes to the log, which names them. A nil logger discards.
func OpenFile(path string, canonical func(string) (string, error), logger *slog.Logger) (*File, error) {
	f := &File{Revocations: noRevocations, watched: watched{path: path, what: "users", log: cmp.Or(logger, slog.New(slog.DiscardHandler))}}
	f.load = func(text []byte, info os.FileInfo) error {
		users, complaints := ReadUsers(text, path, canonical)
		f.complain(complaints)
		if users.Len() == 0 {
			if known := f.users.Load(); known != nil && known.Len() > 0 && len(complaints) > 0 {
				return fmt.Errorf("%s has no valid line: keeping the %d users loaded before", path, known.Len())
			}
			f.log.Warn("no user in the users file can log in", "file", path, "hint", "create one with murderctl user add")
		}
		if mode := info.Mode().Perm(); mode&0o004 != 0 {
			f.log.Warn("users file is world-readable", "file", path, "mode", mode.String())
		}
		f.users.Store(users)
		return nil
	}
	if err := f.Reload(); err != nil {
		return nil, err
	}
	return f, nil
}

// current returns the accounts, after a look at the file if the last was a while ago.
func (f *File) current() *Users {
	f.look()
	return f.users.Load()
}

// usersFor returns a list that has a user's line as the cluster's revocations leave it.
func (f *File) usersFor(user string) *Users {
	users := f.current()
	a, listed := users.accounts[user]
	if !listed {
		return users
	}

	switch revoked, removed := f.Revocations(user, a.digest); {
	case removed:
		return &Users{}
	case revoked: // the name stays taken, but only the new line knows its rights
		a.Hash, a.PasswordID, a.replaced = pwhash.None{}, 0, true
		a.Admin, a.Proxy, a.Groups = false, false, nil
		return &Users{accounts: map[string]stored{user: a}}
	}
	return users
}

// Digest returns the Digest of a user's line, or "".
func (f *File) Digest(user string) string {
	f.checked.Store(0) // the operator may have just edited it
	if a, listed := f.current().accounts[user]; listed {
		return a.digest()
	}
	return ""
}

// Verify implements Source.
func (f *File) Verify(ctx context.Context, user, password string, c Conn) (Account, error) {
	return f.usersFor(user).Verify(ctx, user, password, c)
}

// Lookup implements AccountSource.
func (f *File) Lookup(ctx context.Context, user string, c Conn) (Account, error) {
	return f.usersFor(user).Lookup(ctx, user, c)
}

// KeyMechs implements KeySource.
func (f *File) KeyMechs() []string { return f.current().KeyMechs() }

// Keys implements KeySource.
func (f *File) Keys(ctx context.Context, user, mech string) (StoredKeys, error) {
	return f.usersFor(user).Keys(ctx, user, mech)
}

// ErrNoUser means that a users file has no such user.
var ErrNoUser = errors.New("no such user")

// SetUser adds u to a users file or replaces all that the file says of him, keeping comments and order. A file that
// does not exist is made; who can read it, atomicfile.Edit says. canonical says who a name means, as in OpenFile: a
// name that could never log in is refused.
func SetUser(path string, canonical func(string) (string, error), u User) error {
	if _, err := NewUsers(u); err != nil {
		return fmt.Errorf("setting a user: %w", err)
	}
	line := u.String()
	back, doubt, err := ParseUser(line)
	if err != nil || doubt != "" || back.Name != u.Name || back.Password != u.Password || !slices.Equal(back.Groups, u.Groups) ||
		strings.ContainsAny(line, "\r\n") || strings.HasPrefix(line, "#") {
		return fmt.Errorf("setting a user: %q cannot be written into a users file", u.Name)
	}
	if _, err := canonical(u.Name); err != nil {
		return fmt.Errorf("setting a user: %q could never log in: %w", u.Name, err)
	}
	return editUsers(path, func(lines []string) ([]string, error) {
		at := slices.IndexFunc(lines, of(u.Name, canonical))
		if at < 0 {
			return append(lines, line), nil
		}
		lines[at] = line
		return append(lines[:at+1], slices.DeleteFunc(lines[at+1:], of(u.Name, canonical))...), nil
	})
}

// SetPassword replaces a user's stored password in a users file and leaves the rest of the line alone, or returns
// ErrNoUser.
func SetPassword(path string, canonical func(string) (string, error), name, stored string) error {
	if _, err := pwhash.Parse(stored); err != nil || strings.ContainsAny(stored, ":\r\n") {
		return fmt.Errorf("the password of %s cannot be written into a users file", name)
	}
	return editUsers(path, func(lines []string) ([]string, error) {
		theirs := of(name, canonical)
		at := slices.IndexFunc(lines, theirs)
		if at < 0 {
			return nil, fmt.Errorf("setting the password of %s in %s: %w", name, path, ErrNoUser)
		}
		user, rest, _ := strings.Cut(lines[at], ":")
		lines[at] = user + ":" + stored
		if _, more, ok := strings.Cut(rest, ":"); ok {
			lines[at] += ":" + more
		}
		return append(lines[:at+1], slices.DeleteFunc(lines[at+1:], theirs)...), nil
	})
}

// RemoveUser removes a user from a users file, or returns ErrNoUser.
func RemoveUser(path string, canonical func(string) (string, error), name string) error {
	return editUsers(path, func(lines []string) ([]string, error) {
		left := slices.DeleteFunc(slices.Clone(lines), of(name, canonical))
		switch {
		case len(left) == len(lines):
			return nil, fmt.Errorf("removing %s from %s: %w", name, path, ErrNoUser)
		case strings.TrimSpace(strings.Join(left, "")) == "":
			return []string{"# Nobody is left."}, nil // an empty file would be taken for an accident
		}
		return left, nil
	})
}

// of tells the lines of a users file that are about one user.
func of(name string, canonical func(string) (string, error)) func(line string) bool {
	id, bad := canonical(name)
	return func(line string) bool {
		have, _, _ := strings.Cut(line, ":")
		if have = strings.TrimSpace(have); have == name || strings.HasPrefix(have, "#") {
			return have == name
		}
		other, err := canonical(have)
		return bad == nil && err == nil && other == id
	}
}

// editUsers replaces the file in one step, so that a reader never sees half of it.
func editUsers(path string, edit func([]string) ([]string, error)) error {
	var lines []string
	switch old, err := textfile.Read(path); {
	case err == nil:
		if text := strings.TrimSuffix(string(old), "\n"); text != "" {
			lines = strings.Split(text, "\n")
		}
	case !errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("editing users: %w", err)
	}
	lines, err := edit(lines)
	if err != nil {
		return err
	}
	text := strings.Join(lines, "\n") + "\n"
	_, err = atomicfile.Edit(path, 0o640, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
	if err != nil {
		return fmt.Errorf("editing users: %w", err)
	}
	return nil
}
