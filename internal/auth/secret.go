package auth

import (
	"context"
	"slices"

	"murder/internal/auth/pwhash"
)

// Secret is what a client has revealed by logging in. Unlike the stored verifier, it proves to another server that
// the client has logged in here. It is as sensitive as the password.
type Secret struct {
	Password  string `json:"password,omitempty"`
	Mech      string `json:"mech,omitempty"`       // the SCRAM mechanism of ClientKey
	ClientKey []byte `json:"client_key,omitempty"` // RFC 5802 section 3
}

// Accepts reports whether the account is active, and a secret belongs to one of its passwords.
func (s Service) Accepts(ctx context.Context, secret Secret) bool {
	return s.State == Active && slices.ContainsFunc(s.Passwords, func(p Password) bool {
		if secret.Password != "" {
			return p.Matches(ctx, secret.Password)
		}
		k, keyed := p.Hash.(pwhash.Keyed)
		return keyed && k.Has(secret.Mech) && k.ScramKeys(secret.Mech).HasClientKey(secret.Mech, secret.ClientKey)
	})
}
