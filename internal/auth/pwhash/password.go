// Package pwhash creates and checks password hashes: those that murderctl writes, and those that sites bring from
// crypt(3), LDAP directories and Dovecot. It also derives SCRAM keys.
package pwhash

import (
	"context"
	"errors"
	"fmt"
)

// MaxPassword is the longest password in bytes.
const MaxPassword = 4096

// ErrMismatch means a wrong password.
var ErrMismatch = errors.New("wrong password")

// Check compares a password with a stored one in any form that Parse reads. Any error but ErrMismatch means that
// they could not be compared.
func Check(ctx context.Context, stored, password string) error {
	h, err := Parse(stored)
	if _, sum := h.(digestMD5); sum {
		err = errors.New("DIGEST-MD5 can be checked in a users file only")
	}
	switch {
	case err != nil:
		return err
	case h.Matches(ctx, password):
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("hashing: %w", ctx.Err())
	}
	return ErrMismatch
}

// ParseFor is Parse for a known user, whose name is part of a DIGEST-MD5 hash.
func ParseFor(user, stored string) (Hash, error) {
	h, err := Parse(stored)
	if d, ok := h.(digestMD5); ok {
		return d.of(user), nil
	}
	return h, err
}

// IsDES reports whether a text without a scheme looks like a hash of the first crypt(3).
func IsDES(stored string) bool { return desForm.MatchString(stored) }

// IsReadable reports whether a stored password is in clear text.
func IsReadable(stored string) bool {
	scheme, _ := cutScheme(stored)
	return readable(scheme)
}

// Dummy takes as long as checking a password does, so that an unknown user is not refused sooner than a known one.
func Dummy(ctx context.Context, password string) { dummy.Matches(ctx, password) }
