package pwhash

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"hash"

	"github.com/xdg-go/stringprep"
)

// The SCRAM mechanisms for which keys can be stored.
const (
	ScramSHA1   = "SCRAM-SHA-1"
	ScramSHA256 = "SCRAM-SHA-256"
)

// scramIterations is the RFC's minimum and what libsasl uses itself; its clients accept at most 65536,
// and every login of a Cyrus backend pays for them.
const scramIterations = 4096

// Keys are what a server stores for one password and one SCRAM hash (RFC 5802 section 5.1).
type Keys struct {
	Salt       []byte
	Iterations int
	StoredKey  []byte
	ServerKey  []byte
}

// RandomKeys returns keys that no password matches.
func RandomKeys(mech string, salt []byte) Keys {
	size := scramHash(mech)().Size()
	return Keys{Salt: salt, Iterations: scramIterations, StoredKey: randomBytes(size), ServerKey: randomBytes(size)}
}

func scramHash(mech string) func() hash.Hash {
	if mech == ScramSHA1 {
		return sha1.New
	}
	return sha256.New
}

// prepared makes the same octets of a password, however its accents are typed. Like libsasl, it leaves alone what
// SASLprep (RFC 4013) forbids.
func prepared(password string) string {
	if same, err := stringprep.SASLprep.Prepare(password); err == nil {
		return same
	}
	return password
}

// deriveKeys computes what a server stores for a password (RFC 5802 section 3).
func deriveKeys(mech, password string, salt []byte, iterations int) (Keys, error) {
	h := scramHash(mech)
	salted, err := pbkdf2.Key(h, prepared(password), salt, iterations, h().Size())
	if err != nil {
		return Keys{}, fmt.Errorf("deriving %s keys: %w", mech, err)
	}
	sign := func(text string) []byte {
		mac := hmac.New(h, salted)
		mac.Write([]byte(text))
		return mac.Sum(nil)
	}
	stored := h()
	stored.Write(sign("Client Key"))
	return Keys{Salt: salt, Iterations: iterations, StoredKey: stored.Sum(nil), ServerKey: sign("Server Key")}, nil
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b) // never fails
	return b
}

// ClientKey recovers the client's key from its proof of an AuthMessage (RFC 5802 section 3).
func (k Keys) ClientKey(mech, authMessage string, proof []byte) []byte {
	mac := hmac.New(scramHash(mech), k.StoredKey)
	mac.Write([]byte(authMessage))

	key := mac.Sum(nil)
	subtle.XORBytes(key, key, proof)
	return key
}

// HasClientKey reports whether a client's key was derived from the password.
func (k Keys) HasClientKey(mech string, key []byte) bool {
	h := scramHash(mech)()
	h.Write(key)
	return hmac.Equal(h.Sum(nil), k.StoredKey)
}

// ClearText returns a password that is stored readably.
func ClearText(h Hash) (string, bool) {
	p, ok := h.(plainPassword)
	return p.password, ok
}
