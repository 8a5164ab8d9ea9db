// Package pwhash creates and checks password hashes: those that murderctl writes, and those that sites bring from
// crypt(3), LDAP directories and Dovecot. It also derives SCRAM keys.
package pwhash

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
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

// IsLocked reports whether a stored password marks a locked account: "!" or "*" before a hash, as passwd -l writes
// it, or Solaris's *LK*. A bare "*", "!" or "!!" only means that the account has no password (shadow(5)).
func IsLocked(stored string) bool {
	scheme, rest := unpacked(cutScheme(stored))
	return locked(scheme, rest) && !slices.Contains([]string{"*", "!", "!!", "*NP*"}, rest)
}

// WithScheme puts a default scheme before a stored password that does not say what it is.
func WithScheme(scheme, stored string) string {
	if own, _ := cutScheme(stored); scheme == "" || own != "" {
		return stored
	}
	if _, err := Parse(stored); err == nil {
		return stored
	}
	return "{" + scheme + "}" + stored
}

// IsScheme reports whether a name is that of a scheme that Parse reads.
func IsScheme(name string) bool {
	name, _, _ = strings.Cut(strings.ToUpper(name), ".")
	return readable(name) || digestForms[name] != nil || strings.HasSuffix(name, "CRYPT") || strings.HasPrefix(name, "ARGON2") ||
		name == ScramSHA1 || name == ScramSHA256
}

// Dummy takes as long as checking a password does, so that an unknown user is not refused sooner than a known one.
func Dummy(ctx context.Context, password string) { dummy.Matches(ctx, password) }
