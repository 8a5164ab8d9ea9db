package auth

import (
	"context"
	"fmt"

	"murder/internal/auth/pwhash"
)

// Service is the account of a server. It has two passwords while one replaces the other.
type Service struct {
	Account
	Passwords []Password // with SCRAM keys, they share their salt: see pwhash.Second
}

// Password is one of an account's passwords. After a login, its Label is in Account.Label.
type Password struct {
	pwhash.Hash
	Label string
}

// ServiceDirectory holds accounts that can change at any time.
type ServiceDirectory interface {
	Service(name string) (Service, bool)
	// KeyMechs is as in KeySource.
	KeyMechs() []string
}

// Services is the AccountSource and KeySource of a ServiceDirectory.
type Services struct{ ServiceDirectory }

// Verify implements Source.
func (s Services) Verify(ctx context.Context, user, password string, _ Conn) (Account, error) {
	a, ok := s.Service(user)
	if !ok {
		return Account{}, ErrUnknownUser
	}
	for _, p := range a.Passwords {
		if p.Matches(ctx, password) {
			a.Label = p.Label
			return active(a.Account, nil)
		}
	}
	if ctx.Err() != nil {
		return Account{}, fmt.Errorf("hashing: %w", ErrUnavailable)
	}
	return Account{}, ErrRejected
}

// Lookup implements AccountSource.
func (s Services) Lookup(_ context.Context, user string, _ Conn) (Account, error) {
	a, ok := s.Service(user)
	if !ok {
		return Account{}, ErrUnknownUser
	}
	return active(a.Account, nil)
}

// Keys implements KeySource.
func (s Services) Keys(_ context.Context, user, mech string) (StoredKeys, error) {
	a, ok := s.Service(user)
	if !ok {
		return StoredKeys{}, ErrUnknownUser
	}
	var keys *StoredKeys
	for _, p := range a.Passwords {
		if k, ok := p.Hash.(pwhash.Keyed); ok && k.Has(mech) {
			a.Label = p.Label
			keys = &StoredKeys{Account: a.Account, Keys: k.ScramKeys(mech), Other: keys}
		}
	}
	if keys == nil {
		return StoredKeys{}, ErrRejected
	}
	return *keys, nil
}
