package auth

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"murder/internal/auth/pwhash"
	"murder/internal/textfile"
)

// AppPassword is a password for one program of a user, as a line of a file:
//
//	name:{SSHA256}...:label[:protocol]
//
// It has 80 bits of chance, so a fast hash keeps it.
type AppPassword struct {
	User, Label string
	Protocol    string // imap, pop3 or sieve; "" for all
	hash        string
}

const appLength = 16 // letters of five bits each

// NewAppPassword returns the password, which is shown once, and what is kept of it.
func NewAppPassword(user, label, protocol string) (password string, kept AppPassword) {
	password = strings.ToLower(rand.Text()[:appLength])
	salt := randomBytes(8)
	sum := sha256.Sum256(append([]byte(password), salt...))
	return password, AppPassword{User: user, Label: label, Protocol: protocol, hash: "{SSHA256}" + base64.StdEncoding.EncodeToString(append(sum[:], salt...))}
}

// Digest returns the Digest of the line.
func (p AppPassword) Digest() string { return Digest(p.User, p.hash) }

// String writes the line.
func (p AppPassword) String() string {
	return strings.TrimSuffix(strings.Join([]string{p.User, p.hash, p.Label, p.Protocol}, ":"), ":")
}

func parseAppPassword(line string) (AppPassword, error) {
	fields := strings.Split(line, ":")
	for i := range fields {
		fields[i] = strings.TrimSpace(fields[i])
	}
	if err := textfile.Check(fields[0]); err != nil {
		return AppPassword{}, err
	}
	if len(fields) < 3 || len(fields) > 4 || slices.Contains(fields[:3], "") {
		return AppPassword{}, errors.New("want name:{SSHA256}...:label[:protocol]")
	}
	// A label may be in any encoding, but must survive JSON and a terminal to be revoked.
	p := AppPassword{User: fields[0], hash: fields[1], Label: strings.ToValidUTF8(fields[2], "\uFFFD")}
	if len(fields) == 4 {
		p.Protocol = strings.ToLower(fields[3])
	}
	_, err := pwhash.Parse(p.hash)
	return p, err
}

// ReadAppPasswords returns the app passwords of a file.
func ReadAppPasswords(path string) ([]AppPassword, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	list, complaints := appPasswords(text, path)
	return list, errors.Join(complaints...)
}

func appPasswords(text []byte, name string) (list []AppPassword, complaints []error) {
	for n, line := range textfile.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		p, err := parseAppPassword(line)
		if err != nil {
			complaints = append(complaints, fmt.Errorf("%s:%d: %w", name, n, err))
			continue
		}
		list = append(list, p)
	}
	return list, complaints
}

// AddAppPassword adds one to a file, which is made if it does not exist. A user's labels are different; canonical says
// who a name means.
func AddAppPassword(path string, canonical func(string) (string, error), p AppPassword) error {
	if strings.ContainsAny(p.User+p.Label, ":\r\n") || p.Label == "" || strings.HasPrefix(p.User, "#") {
		return fmt.Errorf("adding an app password: %q and %q cannot be written into a file", p.User, p.Label)
	}
	if _, err := canonical(p.User); err != nil {
		return fmt.Errorf("adding an app password: %q could never log in: %w", p.User, err)
	}
	return editUsers(path, func(lines []string) ([]string, error) {
		if slices.ContainsFunc(lines, labelled(p.User, p.Label, canonical)) {
			return nil, fmt.Errorf("%s already has an app password %q: remove it, or choose another label", p.User, p.Label)
		}
		return append(lines, p.String()), nil
	})
}

// RemoveAppPassword removes the one with a label, or returns ErrNoUser.
func RemoveAppPassword(path string, canonical func(string) (string, error), user, label string) error {
	return editUsers(path, func(lines []string) ([]string, error) {
		left := slices.DeleteFunc(slices.Clone(lines), labelled(user, label, canonical))
		switch {
		case len(left) == len(lines):
			return nil, fmt.Errorf("%s has no app password %q in %s: %w", user, label, path, ErrNoUser)
		case len(left) == 0:
			return []string{"# No app passwords are left."}, nil // an empty file would be taken for an accident
		}
		return left, nil
	})
}

// labelled tells the lines that are about one user and label.
func labelled(user, label string, canonical func(string) (string, error)) func(line string) bool {
	his := of(user, canonical)
	return func(line string) bool {
		p, err := parseAppPassword(line)
		return err == nil && p.Label == label && his(line)
	}
}

// AppFile is a file of app passwords that is read again when it changes.
type AppFile struct {
	watched
	Revocations Revocations // set it before the file is used
	canonical   func(string) (string, error)
	users       atomic.Pointer[map[string][]AppPassword]
}

// errNoApps means that a name has no app passwords. Another name of the same user may have some.
var errNoApps = fmt.Errorf("no app passwords: %w", ErrUnknownUser)

// OpenAppPasswords reads a file of app passwords; canonical says who a name in it means. A file that does not exist
// yet is empty. A nil logger discards.
func OpenAppPasswords(path string, canonical func(string) (string, error), logger *slog.Logger) (*AppFile, error) {
	f := &AppFile{Revocations: noRevocations, canonical: canonical, watched: watched{path: path, what: "app passwords", log: cmp.Or(logger, slog.New(slog.DiscardHandler))}}
	f.users.Store(&map[string][]AppPassword{})
	f.load = func(text []byte, _ os.FileInfo) error {
		list, complaints := appPasswords(text, path)
		users := map[string][]AppPassword{}
		for _, p := range list {
			name, err := canonical(p.User)
			if err != nil {
				complaints = append(complaints, fmt.Errorf("%s: user %s could never log in: %w", path, p.User, err))
				continue
			}
			users[name] = append(users[name], p)
		}
		f.complain(complaints)
		f.users.Store(&users)
		return nil
	}
	if err := f.Reload(); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return f, nil
}

// List returns the app passwords of a canonical name, except revoked ones.
func (f *AppFile) List(user string) []AppPassword {
	f.checked.Store(0) // the operator may have just revoked them
	f.look()
	return f.of(user)
}

// Digest returns the Digest of a user's app password, or "".
func (f *AppFile) Digest(user, label string) string {
	for _, p := range f.List(user) {
		if p.Label == label {
			return p.Digest()
		}
	}
	return ""
}

// of returns a user's app passwords that the cluster has not revoked.
func (f *AppFile) of(user string) []AppPassword {
	return slices.DeleteFunc(slices.Clone((*f.users.Load())[user]), func(p AppPassword) bool {
		revoked, _ := f.Revocations(user, p.Digest)
		return revoked
	})
}

// Verify implements Source. People type a password in groups, and their telephones begin it with a capital.
func (f *AppFile) Verify(ctx context.Context, user, password string, c Conn) (Account, error) {
	f.look()
	password = strings.ToLower(strings.NewReplacer(" ", "", "-", "").Replace(password))
	if len(password) != appLength {
		return Account{}, ErrUnknownUser
	}
	name, err := f.canonical(user)
	if err != nil {
		return Account{}, ErrUnknownUser
	}
	list := f.of(name)
	if len(list) == 0 {
		return Account{}, errNoApps
	}
	for _, p := range list {
		if (p.Protocol == "" || p.Protocol == c.Protocol) && pwhash.Check(ctx, p.hash, password) == nil {
			return Account{Name: name, Label: p.Label, PasswordID: PasswordID(p.hash)}, nil
		}
	}
	return Account{}, ErrUnknownUser
}
