package auth

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"
)

// passwordSeed keeps a PasswordID from revealing anything about a plaintext password.
var passwordSeed = maphash.MakeSeed()

// PasswordID returns the Account.PasswordID for a text that changes with a password, such as its hash.
func PasswordID(version string) uint64 { return maphash.String(passwordSeed, version) }

// Credential is what a session's login rests on. It contains no secret. The zero value is never revoked.
type Credential struct {
	account  entry // of whoever logged in
	password entry // zero after a token, ticket or certificate
}

// entry is a user's entry in a source. With an id, it is that entry with one password.
type entry struct {
	source Source
	user   string
	id     uint64
}

// Revoked reports whether the account or the password is gone from this node's files. It queries no server.
func (cr Credential) Revoked() bool { return cr.account.revoked() || cr.password.revoked() }

func (e entry) revoked() bool {
	switch file := e.source.(type) {
	case *File:
		return e.changed(context.Background(), Conn{})
	case *AppFile:
		return !slices.ContainsFunc(file.of(e.user), func(p AppPassword) bool { return PasswordID(p.hash) == e.id })
	}
	return false
}

// Changed is Revoked, but also queries the directory or database that has checked the password. An outage changes nothing.
func (cr Credential) Changed(ctx context.Context, c Conn) bool {
	return cr.Revoked() || cr.password.id != 0 && cr.password.changed(ctx, c)
}

func (e entry) changed(ctx context.Context, c Conn) bool {
	source, ok := e.source.(AccountSource)
	if !ok {
		return false
	}
	a, err := source.Lookup(ctx, e.user, c)
	return errors.Is(err, ErrRejected) || err == nil && !a.Remembered && e.id != 0 && a.PasswordID != e.id
}

// verified returns an account whose password a source has accepted for a name.
func (n Named) verified(user string, a Account) Account {
	a.Credential.password = entry{n.Source, user, a.PasswordID}
	return a
}
