package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"murder/internal/auth/pwhash"
	"murder/internal/textfile"
)

// A users file has one account a line:
//
//	name:password[:group,group,...]
//
// The password is in one of the forms that pwhash.New writes, or in one that a site brings along. The groups
// @admin and @proxy are not groups but set Account.Admin and Account.Proxy. Empty lines and lines that begin with
// # are skipped. Blanks around the fields do not count.
//
// Lines of a passwd or shadow file, and of Dovecot's passwd-file, are read as they are: they have a number, or
// nothing, in the third field and at least four more fields. Nothing behind the password counts in them.
const (
	maxUsersLine = 8192
	adminMark    = "@admin"
	proxyMark    = "@proxy"
)

// User is one line of a users file.
type User struct {
	Account
	Password string    // in a form of pwhash.New
	Expires  time.Time // of the account in a shadow file; zero for never
}

// String writes the line.
func (u User) String() string {
	groups := slices.Clone(u.Groups)
	if u.Admin {
		groups = append(groups, adminMark)
	}
	if u.Proxy {
		groups = append(groups, proxyMark)
	}
	if len(groups) == 0 {
		return u.Name + ":" + u.Password
	}
	return u.Name + ":" + u.Password + ":" + strings.Join(groups, ",")
}

// ParseUser reads a line of a users file. It can be right and still not mean what its writer meant: then doubt
// says so.
func ParseUser(line string) (u User, doubt string, err error) {
	if len(line) > maxUsersLine {
		return User{}, "", fmt.Errorf("the line has %d bytes: the limit is %d", len(line), maxUsersLine)
	}
	if strings.IndexByte(line, 0) >= 0 {
		return User{}, "", fmt.Errorf("the line %w", textfile.ErrNUL)
	}
	fields := strings.Split(line, ":")
	if len(fields) < 2 {
		return User{}, "", errors.New("want name:password[:groups]")
	}
	for i := range fields {
		fields[i] = strings.TrimSpace(fields[i])
	}
	// Later fields are ignored, and may be in any encoding, such as the full name in a passwd file.
	if err := textfile.Check(fields[:min(len(fields), 3)]...); err != nil {
		return User{}, "", err
	}
	u = User{Account: Account{Name: fields[0]}, Password: fields[1]}
	old := pwhash.IsDES(u.Password)
	if old { // as in a passwd file of NIS, or of htpasswd -d
		u.Password = "{CRYPT}" + u.Password
	}
	switch {
	case u.Name == "" || len(u.Name) > maxUser:
		return User{}, "", fmt.Errorf("a name must have 1 to %d bytes", maxUser)
	case u.Name[0] == '{' || u.Name[0] == '$': // which belongs into no log
		return User{}, "", errors.New("the line starts with a password instead of a name: want name:password[:groups]")
	case len(fields) == 2:
		return u, doubtful(u, old), nil
	case len(fields) >= 7 && strings.Trim(fields[2], "0123456789") == "":
		if len(fields) == 9 && strings.Trim(strings.Join(fields[2:8], ""), "0123456789") == "" && fields[7] != "" { // shadow(5)
			days, _ := strconv.Atoi(fields[7])
			u.Expires = time.Unix(0, 0).AddDate(0, 0, min(days, 1e6))
			return u, "", nil
		}
		u, extra := passwdFields(u, fields[7:])
		return u, extra, nil
	case strings.Join(fields[3:], "") != "":
		doubt = "user " + u.Name + ": text after the third colon is ignored"
	}
	doubt = cmp.Or(doubtful(u, old), doubt)
	for group := range strings.SplitSeq(fields[2], ",") {
		switch group = strings.TrimSpace(group); {
		case group == "":
		case strings.EqualFold(group, adminMark):
			u.Admin = true
		case strings.EqualFold(group, proxyMark):
			u.Proxy = true
		default:
			u.Groups = append(u.Groups, group)
			if strings.ContainsAny(group, "@#") {
				doubt = "user " + u.Name + ": " + group + " is read as a group name: the rights are " + adminMark + " and " + proxyMark + ", and a comment needs its own line"
			}
		}
	}
	if len(u.Groups) > 0 && pwhash.IsReadable(u.Password) && !strings.Contains(doubt, "rights are") {
		doubt = "user " + u.Name + ": text after the second colon is read as groups; if it is part of the password, store a hash with murderctl user passwd"
	}
	return u, doubt, nil
}

// doubtful says so where a password without a scheme may be a word.
func doubtful(u User, old bool) string {
	if !old {
		return ""
	}
	return "user " + u.Name + ": the password is read as a DES crypt(3) hash: prefix it with {CRYPT} if it is one, or with {PLAIN} if it is plaintext"
}

// passwdFields heeds what Dovecot's extra fields forbid, as far as that can be done.
func passwdFields(u User, extra []string) (_ User, doubt string) {
	for field := range strings.FieldsSeq(strings.Join(extra, ":")) {
		switch key, value, _ := strings.Cut(field, "="); key {
		case "nologin", "fail":
			u.State, u.StateDetail = Disabled, key
		case "allow_nets":
			u.AllowNets = append(u.AllowNets, value)
			doubt = "user " + u.Name + ": logs in only from " + value + ", as allow_nets says"
		case "allow_real_nets":
			u.State, u.StateDetail = Disabled, key+" cannot be checked"
			doubt = "user " + u.Name + ": cannot log in, as allow_real_nets cannot be checked: write allow_nets"
		case "user":
			doubt = "user " + u.Name + ": the field user is ignored: this user logs in by the name at the start of the line"
		}
	}
	return u, doubt
}

// Users is a fixed list of accounts: an AccountSource and a KeySource.
type Users struct {
	accounts map[string]stored
	mechs    []string

	fingerprint func() string
}

type stored struct {
	Account
	pwhash.Hash
	expires time.Time
	written string // the name as it stands in the file
	line    int

	digest   func() string // the Digest of the line
	replaced bool          // on another frontend
}

// NewUsers returns the list of users.
func NewUsers(users ...User) (*Users, error) {
	t := &Users{accounts: make(map[string]stored, len(users))}
	for _, u := range users {
		if err := t.add(u, 0, nil); err != nil {
			return nil, err
		}
	}
	return t.finish(), nil
}

// ReadUsers reads a users file; canonical says who a name means, as at a login, nil leaves names alone. A line that
// is wrong costs its own user only. The complaints are about those lines and about what may be meant otherwise;
// they look like "name:line: why".
func ReadUsers(text []byte, name string, canonical func(string) (string, error)) (t *Users, complaints []error) {
	t = &Users{accounts: make(map[string]stored)}
	for n, line := range textfile.Lines(text) {
		u, doubt, err := ParseUser(line)
		if err == nil {
			err = t.add(u, n, canonical)
		}
		if err == nil && doubt != "" {
			err = errors.New(doubt)
		}
		if err != nil {
			complaints = append(complaints, fmt.Errorf("%s:%d: %w", name, n, err))
		}
	}
	return t.finish(), complaints
}

func (t *Users) add(u User, line int, canonical func(string) (string, error)) error {
	c, err := pwhash.ParseFor(u.Name, u.Password)
	if err != nil {
		return fmt.Errorf("user %s: %w", u.Name, err)
	}
	if u.State == Active && pwhash.IsLocked(u.Password) {
		u.State = Locked
	}
	u.PasswordID = PasswordID(u.Password)
	name, password := u.Name, u.Password
	a := stored{Account: u.Account, Hash: c, expires: u.Expires, written: u.Name, line: line, digest: sync.OnceValue(func() string { return Digest(name, password) })}
	if canonical != nil {
		if a.Name, err = canonical(u.Name); err != nil {
			return fmt.Errorf("user %s could never log in: %w", u.Name, err)
		}
	}
	// Of two lines for one user the first counts, unless the second has the name as it is at a login: names used
	// to be compared as they were written.
	if first, dup := t.accounts[a.Name]; dup {
		if first.written == a.Name || a.written != a.Name {
			return fmt.Errorf("user %s is listed twice: using line %d, not this one", u.Name, first.line)
		}
		t.accounts[a.Name] = a
		return fmt.Errorf("user %s is listed twice: using this line, not line %d", u.Name, first.line)
	}
	t.accounts[a.Name] = a
	return nil
}

// finish finds the mechanisms for which every account has keys. One without a password needs none.
func (t *Users) finish() *Users {
	t.fingerprint = sync.OnceValue(t.fingerprintOfAccounts)
	for _, mech := range []string{ScramSHA256, ScramSHA1} {
		some, all := false, true
		for _, a := range t.accounts {
			if _, none := a.Hash.(pwhash.None); none || a.State != Active {
				continue
			}
			k, ok := a.Hash.(pwhash.Keyed)
			some, all = true, ok && k.Has(mech)
			if !all {
				break
			}
		}
		if some && all {
			t.mechs = append(t.mechs, mech)
		}
	}
	return t
}

// Len returns the number of accounts.
func (t *Users) Len() int { return len(t.accounts) }

// Verify implements Source.
func (t *Users) Verify(ctx context.Context, user, password string, _ Conn) (Account, error) {
	a, ok := t.accounts[user]
	switch {
	case !ok:
		return Account{}, ErrUnknownUser
	case a.Matches(ctx, password):
		return active(a.now(), nil)
	case ctx.Err() != nil:
		return Account{}, fmt.Errorf("hashing: %w", ErrUnavailable)
	}
	return Account{}, a.mismatch()
}

// now returns the account in its current state.
func (a stored) now() Account {
	if a.State == Active && !a.expires.IsZero() && !time.Now().Before(a.expires) {
		a.State = Expired
	}
	return a.Account
}

// mismatch says why a password that does not match is refused.
func (a stored) mismatch() error {
	if _, err := active(a.now(), nil); err != nil {
		return err
	}
	if a.replaced {
		return errRevoked
	}
	if _, none := a.Hash.(pwhash.None); none {
		return fmt.Errorf("%w: the account is locked, or has no password", ErrRejected)
	}
	return ErrRejected
}

// Accounts returns all accounts in their current state, by name.
func (t *Users) Accounts() []Account {
	list := make([]Account, 0, len(t.accounts))
	for _, a := range t.accounts {
		list = append(list, a.now())
	}
	slices.SortFunc(list, func(a, b Account) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// Lookup implements AccountSource.
func (t *Users) Lookup(_ context.Context, user string, _ Conn) (Account, error) {
	a, ok := t.accounts[user]
	if !ok {
		return Account{}, ErrUnknownUser
	}
	return active(a.now(), nil)
}

// KeyMechs implements KeySource.
func (t *Users) KeyMechs() []string { return t.mechs }

// Keys implements KeySource.
func (t *Users) Keys(_ context.Context, user, mech string) (StoredKeys, error) {
	a, ok := t.accounts[user]
	if !ok {
		return StoredKeys{}, ErrUnknownUser
	}
	source, ok := a.Hash.(pwhash.Keyed)
	if !ok || !source.Has(mech) {
		return StoredKeys{}, a.mismatch()
	}
	return StoredKeys{Account: a.now(), Keys: source.ScramKeys(mech)}, nil
}
