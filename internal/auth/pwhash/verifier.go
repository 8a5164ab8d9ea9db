package pwhash

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

// A SCRAM server sends the salt before it can know which password the client has (RFC 5802 section 5.1). Two passwords
// that are valid at once must therefore share their salt.

// verifier is a password stored as the keys of every SCRAM mechanism, by mechanism.
type verifier map[string]scramKeys

var scramMechs = []string{ScramSHA256, ScramSHA1}

// NewVerifier returns a stored form that serves PLAIN, LOGIN and all SCRAM mechanisms, and from which the password
// cannot be read. If other is a verifier, the two can be valid at once.
func NewVerifier(password, other string) (string, error) {
	var like Keyed
	if other != "" {
		var err error
		if like, err = ParseVerifier(other); err != nil {
			return "", err
		}
	}
	v, err := deriveLike(password, like)
	if err != nil {
		return "", err
	}
	var parts []string
	for _, mech := range scramMechs {
		parts = append(parts, v[mech].String())
	}
	return strings.Join(parts, " "), nil
}

// ParseVerifier reads what NewVerifier writes.
func ParseVerifier(s string) (Keyed, error) {
	v := verifier{}
	for part := range strings.FieldsSeq(s) {
		h, err := Parse(part)
		if k, ok := h.(scramKeys); ok && err == nil {
			v[k.mech] = k
		}
	}
	if len(v) != len(scramMechs) {
		return nil, errors.New("the verifier lacks the keys of a SCRAM mechanism")
	}
	return v, nil
}

// Second prepares a further password for an account that has first, so that both work with the same mechanisms.
func Second(first, second Hash) (Hash, error) {
	like, keyed := first.(Keyed)
	if !keyed {
		return second, nil
	}
	plain, ok := second.(plainPassword)
	if !ok {
		return nil, errors.New("a second password must be in clear text, because SCRAM needs it with the salt of the first")
	}
	return deriveLike(plain.password, like)
}

// deriveLike uses the salts of like, which may be nil, and new ones where it has none.
func deriveLike(password string, like Keyed) (verifier, error) {
	v := verifier{}
	for _, mech := range scramMechs {
		factors := Keys{Salt: randomBytes(16), Iterations: scramIterations}
		if like != nil && like.Has(mech) {
			factors = like.ScramKeys(mech)
		}
		keys, err := deriveKeys(mech, password, factors.Salt, factors.Iterations)
		if err != nil {
			return nil, err
		}
		v[mech] = scramKeys{mech, keys}
	}
	return v, nil
}

func (v verifier) Matches(ctx context.Context, password string) bool {
	return v[ScramSHA256].Matches(ctx, password)
}

func (v verifier) Has(mech string) bool       { return v[mech].mech != "" }
func (v verifier) ScramKeys(mech string) Keys { return v[mech].Keys }

// String is the form that Parse reads.
func (k scramKeys) String() string {
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("{%s}%d,%s,%s,%s", k.mech, k.Iterations, b64(k.Salt), b64(k.StoredKey), b64(k.ServerKey))
}
