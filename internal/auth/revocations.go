package auth

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"strings"
)

// digestIterations makes it slow to guess a password that was stored in plaintext, or without a salt.
const digestIterations = 100_000

// saltedForm matches the hashes that murderctl writes. Nothing can be guessed without their salt.
var saltedForm = regexp.MustCompile(`^(\{SCRAM-|\{SSHA256\}|\$argon2id\$|\$2a\$)`)

var errRevoked = fmt.Errorf("%w: the password was replaced: copy the newest users file here, "+
	"or undo that with murderctl user unlock USER --reset revocations", ErrRejected)

// Revocations reports whether the cluster has revoked a user's line, and whether the line was removed or only replaced. It calls
// digest, which can be slow, only for a user who has a revocation.
type Revocations func(user string, digest func() string) (revoked, removed bool)

func noRevocations(string, func() string) (revoked, removed bool) { return false, false }

// Digest identifies a stored password in the replicated state. It must never change: Raft holds its results.
func Digest(user, stored string) string {
	// murderctl may not know the default domain, and a lock does not make another password.
	salt, _, _ := strings.Cut(strings.ToLower(strings.TrimSpace(strings.ReplaceAll(user, "%", "@"))), "@")
	stored = strings.TrimLeft(stored, "!")

	iterations := digestIterations
	if saltedForm.MatchString(stored) {
		iterations = 1
	}
	key, _ := pbkdf2.Key(sha256.New, stored, []byte("murder revocation "+salt), iterations, 16) // the length is valid
	return hex.EncodeToString(key)
}
