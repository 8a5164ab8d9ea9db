package pwhash

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/bcrypt"
)

// Forms in which New stores a password.
const (
	FormArgon2id    = "argon2id"      // the strongest; no SCRAM
	FormBcrypt      = "bcrypt"        // passwords of at most 72 octets; no SCRAM
	FormScramSHA256 = "scram-sha-256" // SCRAM-SHA-256 and PLAIN
	FormScramSHA1   = "scram-sha-1"   // SCRAM-SHA-1 and PLAIN
	FormPlain       = "plain"         // everything, but readable: for trials only
)

// Cost of new hashes: the second choice of RFC 9106 is far too heavy for a login server, so the
// lightest that current practice accepts (19 MiB, two passes).
const (
	argonTime    = 2
	argonMemory  = 19 << 10 // KiB
	argonThreads = 1
	argonKeyLen  = 32
	maxArgonKiB  = 1 << 20
	bcryptCost   = 11
	maxIters     = 1 << 20
)

// hashing bounds the slow hashes computed at a time, and with them the memory of argon2.
var hashing = make(chan struct{}, max(2, runtime.GOMAXPROCS(0)))

// A Hash is a stored password.
type Hash interface {
	// Matches reports whether password is right. It may take tens of milliseconds and returns false
	// when ctx ends first.
	Matches(ctx context.Context, password string) bool
}

// Keyed is a Hash with SCRAM keys.
type Keyed interface {
	Hash
	Has(mech string) bool
	ScramKeys(mech string) Keys // of a mechanism that it has
}

// New writes a password in one of the forms, for the second field of a users file.
func New(form, password string) (string, error) {
	if password == "" || len(password) > MaxPassword || strings.ContainsAny(password, "\x00\r\n") {
		return "", fmt.Errorf("hashing a password: it must have 1 to %d bytes on one line", MaxPassword)
	}
	switch form {
	case FormArgon2id:
		salt := randomBytes(16)
		key := argon2.IDKey([]byte(password), salt, argonTime, argonMemory, argonThreads, argonKeyLen)
		b64 := base64.RawStdEncoding
		return fmt.Sprintf("$argon2id$v=%d$m=%d,t=%d,p=%d$%s$%s", argon2.Version, argonMemory, argonTime, argonThreads,
			b64.EncodeToString(salt), b64.EncodeToString(key)), nil
	case FormBcrypt:
		h, err := bcrypt.GenerateFromPassword([]byte(password), bcryptCost)
		return string(h), err
	case FormScramSHA256, FormScramSHA1:
		mech := strings.ToUpper(form)
		k, err := deriveKeys(mech, password, randomBytes(16), scramIterations)
		if err != nil {
			return "", err
		}
		return scramKeys{mech, k}.String(), nil
	case FormPlain:
		if strings.Contains(password, ":") {
			return "", errors.New("hashing a password: a plaintext password cannot contain a colon")
		}
		return "{PLAIN}" + password, nil
	}
	return "", fmt.Errorf("hashing a password: unknown scheme %q", form)
}

// Parse reads what New writes, and the passwords that sites bring along: those of crypt(3),
// of LDAP directories and of Dovecot. A hash of crypt(3) says itself what it is, whatever stands before it.
func Parse(s string) (Hash, error) {
	scheme, rest := unpacked(cutScheme(s))
	switch {
	case readable(scheme):
		return newPlain(rest)
	case rest == "":
		return nil, errors.New("has no password")
	case rest == "x" && scheme == "":
		return nil, errors.New("the password is in the shadow file, which has the same format")
	case locked(scheme, rest):
		return None{}, nil
	case scheme == ScramSHA256, scheme == ScramSHA1:
		return parseScram(scheme, rest)
	}
	rest = strings.TrimSpace(rest)
	parse := digestForms[scheme]
	if parse != nil && strings.HasPrefix(scheme, "PBKDF2") {
		return parse(rest) // Dovecot's looks like the MD5 of crypt(3)
	}
	if c, ok, err := parseCrypt(scheme, rest); ok {
		return c, err
	}
	if parse != nil {
		return parse(rest)
	}
	if whole, err := base64.StdEncoding.DecodeString(s); err == nil && bytes.HasPrefix(whole, []byte("{")) {
		return Parse(string(whole)) // as LDIF has it after "userPassword::"
	}
	return nil, errors.New("unknown password scheme: want a crypt(3) hash such as $6$ or $2b$, $argon2id$, an LDAP or Dovecot scheme such as {SSHA512}, {SCRAM-SHA-256}, {SCRAM-SHA-1} or {PLAIN}")
}

// readable reports whether a scheme stands before a readable password.
func readable(scheme string) bool {
	return scheme == "PLAIN" || scheme == "CLEARTEXT" || scheme == "CLEAR"
}

// locked recognises what passwd(1) makes of a password to lock an account, and what system accounts have.
func locked(scheme, s string) bool {
	hash := strings.TrimLeft(s, "!*")
	if hash == s || scheme != "" && scheme != "CRYPT" {
		return false
	}
	_, ok, _ := parseCrypt("CRYPT", hash)
	return ok || hash == "" || hash == "LK*" || hash == "NP*"
}

// cutScheme splits "{SCHEME}rest"; the scheme is "" if there is none.
func cutScheme(s string) (scheme, rest string) {
	if name, after, ok := strings.Cut(s, "}"); ok && strings.HasPrefix(name, "{") {
		return strings.ToUpper(name[1:]), after
	}
	return "", s
}

// None is what stands for an account that has none: nobody gets in by password, but the account is known.
type None struct{}

func (None) Matches(ctx context.Context, password string) bool {
	dummy.Matches(ctx, password)
	return false
}

// slow runs f when there is room for another slow hash.
func slow(ctx context.Context, f func() bool) bool {
	select {
	case hashing <- struct{}{}:
		defer func() { <-hashing }()
		return f()
	case <-ctx.Done():
		return false
	}
}

type argonHash struct {
	derive       func(password, salt []byte, time, memory uint32, threads uint8, keyLen uint32) []byte
	time, memory uint32
	threads      uint8
	salt, key    []byte
}

func parseArgon(s string) (Hash, error) {
	var version int
	var h argonHash
	fields := strings.Split(s, "$") // "", argon2id, v=, m=..., salt, key
	h.derive = argon2.IDKey
	if strings.HasPrefix(s, "$argon2i$") {
		h.derive = argon2.Key
	}
	if len(fields) != 6 {
		return nil, errors.New("argon2id: want $argon2id$v=19$m=,t=,p=$salt$key")
	}
	if _, err := fmt.Sscanf(fields[2], "v=%d", &version); err != nil || version != argon2.Version {
		return nil, fmt.Errorf("argon2id: unknown version %q", fields[2])
	}
	if _, err := fmt.Sscanf(fields[3], "m=%d,t=%d,p=%d", &h.memory, &h.time, &h.threads); err != nil {
		return nil, fmt.Errorf("argon2id: bad parameters %q", fields[3])
	}
	if h.time < 1 || h.time > 64 || h.threads < 1 || h.memory > maxArgonKiB {
		return nil, fmt.Errorf("argon2id: parameters %q out of range", fields[3])
	}
	var err error
	if h.salt, err = base64.RawStdEncoding.DecodeString(fields[4]); err != nil {
		return nil, fmt.Errorf("argon2id: salt: %w", err)
	}
	if h.key, err = base64.RawStdEncoding.DecodeString(fields[5]); err != nil {
		return nil, fmt.Errorf("argon2id: key: %w", err)
	}
	if len(h.salt) < 8 || len(h.key) < 16 || len(h.key) > 128 {
		return nil, errors.New("argon2id: salt or key has an invalid length")
	}
	return h, nil
}

func (h argonHash) Matches(ctx context.Context, password string) bool {
	return slow(ctx, func() bool {
		key := h.derive([]byte(password), h.salt, h.time, h.memory, h.threads, uint32(len(h.key)))
		return subtle.ConstantTimeCompare(key, h.key) == 1
	})
}

// dummy is what the password of an unknown user is compared with.
var dummy = argonHash{derive: argon2.IDKey, time: argonTime, memory: argonMemory, threads: argonThreads, salt: make([]byte, 16), key: make([]byte, argonKeyLen)}

type bcryptHash string

func (h bcryptHash) Matches(ctx context.Context, password string) bool {
	return slow(ctx, func() bool { return bcrypt.CompareHashAndPassword([]byte(h), []byte(password)) == nil })
}

type scramKeys struct {
	mech string
	Keys
}

func parseScram(mech, s string) (Hash, error) {
	fields := strings.Split(s, ",")
	if len(fields) != 4 {
		return nil, fmt.Errorf("%s: want iterations,salt,storedkey,serverkey", mech)
	}
	k := scramKeys{mech: mech}
	var err error
	if k.Iterations, err = strconv.Atoi(fields[0]); err != nil || k.Iterations < 1 || k.Iterations > maxIters {
		return nil, fmt.Errorf("%s: bad number of iterations %q", mech, fields[0])
	}
	for i, part := range []*[]byte{&k.Salt, &k.StoredKey, &k.ServerKey} {
		if *part, err = base64.StdEncoding.DecodeString(fields[i+1]); err != nil {
			return nil, fmt.Errorf("%s: %w", mech, err)
		}
	}
	if size := scramHash(mech)().Size(); len(k.Salt) == 0 || len(k.StoredKey) != size || len(k.ServerKey) != size {
		return nil, fmt.Errorf("%s: salt or key has an invalid length", mech)
	}
	return k, nil
}

func (k scramKeys) Matches(ctx context.Context, password string) bool {
	return slow(ctx, func() bool {
		got, err := deriveKeys(k.mech, password, k.Salt, k.Iterations)
		return err == nil && hmac.Equal(got.StoredKey, k.StoredKey)
	})
}

func (k scramKeys) Has(mech string) bool  { return mech == k.mech }
func (k scramKeys) ScramKeys(string) Keys { return k.Keys }

// plainPassword is a readable password. Its SCRAM keys are derived when they are asked for.
type plainPassword struct {
	password string
	derived  map[string]func() Keys
}

func newPlain(password string) (Hash, error) {
	if password == "" {
		return nil, errors.New("empty password")
	}
	p := plainPassword{password: password, derived: make(map[string]func() Keys)}
	for _, mech := range []string{ScramSHA256, ScramSHA1} {
		salt := randomBytes(16)
		p.derived[mech] = sync.OnceValue(func() Keys {
			keys, err := deriveKeys(mech, password, salt, scramIterations)
			if err != nil {
				panic(err) // the parameters are our own
			}
			return keys
		})
	}
	return p, nil
}

func (p plainPassword) Matches(_ context.Context, password string) bool {
	return hmac.Equal([]byte(prepared(p.password)), []byte(prepared(password)))
}

func (p plainPassword) Has(mech string) bool       { return p.derived[mech] != nil }
func (p plainPassword) ScramKeys(mech string) Keys { return p.derived[mech]() }
