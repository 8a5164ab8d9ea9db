package pwhash

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"regexp"
	"strings"

	"github.com/GehirnInc/crypt/apr1_crypt"
	"github.com/go-crypt/crypt/algorithm"
	longbcrypt "github.com/go-crypt/crypt/algorithm/bcrypt"
	"github.com/go-crypt/crypt/algorithm/md5crypt"
	"github.com/go-crypt/crypt/algorithm/scrypt"
	"github.com/go-crypt/crypt/algorithm/sha1crypt"
	"github.com/go-crypt/crypt/algorithm/shacrypt"
	"golang.org/x/crypto/bcrypt"
	basescrypt "golang.org/x/crypto/scrypt"
)

// cryptForms are the passwords of crypt(3), by their beginning. All but argon2id and bcrypt are read, for
// those who bring their users along, and never written.
var cryptForms = []struct {
	prefix string
	parse  func(string) (Hash, error)
}{
	{"$argon2id$", parseArgon},
	{"$argon2i$", parseArgon},
	{"$2", parseBcrypt},
	{"$5$", decoded(shacrypt.Decode)}, // SHA-256
	{"$6$", decoded(shacrypt.Decode)}, // SHA-512
	{"$y$", decoded(scrypt.Decode)},   // yescrypt
	{"$7$", parseScrypt},
	{"$3$$", after("$3$$", parseNT)},      // Windows, of FreeBSD
	{"$1$", decoded(md5crypt.Decode)},     // MD5
	{"$md5", decoded(md5crypt.Decode)},    // MD5 of Solaris
	{"$sha1$", decoded(sha1crypt.Decode)}, // NetBSD
	{"$scrypt$", decoded(scrypt.Decode)},  // passlib, as the next
	{"$bcrypt-sha256$", decoded(longbcrypt.Decode)},
	{"$pbkdf2$", after("$pbkdf2$", parsePBKDF2(sha1.New))},
	{"$pbkdf2-sha256$", after("$pbkdf2-sha256$", parsePBKDF2(sha256.New))},
	{"$pbkdf2-sha512$", after("$pbkdf2-sha512$", parsePBKDF2(sha512.New))},
	{"$apr1$", func(s string) (Hash, error) { return apacheHash(s), nil }},
}

// desForm is a hash of the first crypt(3): two characters of salt and 64 bits. bigForm has more of these, one for each
// eight characters of the password.
var (
	desForm = regexp.MustCompile(`^[./0-9A-Za-z]{12}[.26AEIMQUYcgkosw]$`)
	bigForm = regexp.MustCompile(`^[./0-9A-Za-z]{2}([./0-9A-Za-z]{10}[.26AEIMQUYcgkosw]){2,16}$`)
)

// parseCrypt reads a password of crypt(3); ok tells whether it is one. A hash with DES looks like a word, so
// it needs a scheme before it; ParseUser writes one where none stood.
func parseCrypt(scheme, s string) (c Hash, ok bool, err error) {
	if (scheme == "CRYPT" || scheme == "DES-CRYPT") && desForm.MatchString(s) {
		return desHash(s), true, nil
	}
	if scheme == "CRYPT" && bigForm.MatchString(s) {
		return bigHash(s), true, nil
	}
	for _, form := range cryptForms {
		if strings.HasPrefix(s, form.prefix) {
			c, err = form.parse(s)
			return c, true, err
		}
	}
	return nil, false, nil
}

func parseBcrypt(s string) (Hash, error) {
	if _, err := bcrypt.Cost([]byte(s)); err != nil {
		return nil, err
	}
	return bcryptHash(s), nil
}

// decoded adapts a decoder. What it says of a damaged hash may hold the hash, which belongs into no log.
func decoded(decode func(string) (algorithm.Digest, error)) func(string) (Hash, error) {
	return func(s string) (Hash, error) {
		digest, err := decode(s)
		if err != nil {
			return nil, errors.New("crypt: the hash is corrupt")
		}
		return cryptHash{digest}, nil
	}
}

// after leaves out the beginning that a parser does not want.
func after(prefix string, parse func(string) (Hash, error)) func(string) (Hash, error) {
	return func(s string) (Hash, error) { return parse(strings.TrimPrefix(s, prefix)) }
}

type cryptHash struct{ algorithm.Digest }

func (h cryptHash) Matches(ctx context.Context, password string) bool {
	return slow(ctx, func() bool { return h.Match(password) })
}

// apacheHash is the MD5 of htpasswd.
type apacheHash string

func (h apacheHash) Matches(ctx context.Context, password string) bool {
	return slow(ctx, func() bool { return apr1_crypt.New().Verify(string(h), []byte(password)) == nil })
}

// desHash is a hash of the first crypt(3), which knows eight characters of a password.
type desHash string

func (h desHash) Matches(ctx context.Context, password string) bool {
	return slow(ctx, func() bool { return sameText(desCrypt(password, string(h[:2])), string(h)) })
}

// bigHash is what crypt(3) of Linux makes of a long password and a long salt, as slappasswd -h {CRYPT} asks it to.
//
// libxcrypt: crypt-des.c, where the beginning of one part is the salt of the next.
type bigHash string

func (h bigHash) Matches(ctx context.Context, password string) bool {
	return slow(ctx, func() bool {
		whole, salt := string(h[:2]), string(h[:2])
		for len(whole) < len(h) && password != "" {
			part := desCrypt(password, salt)[2:]
			whole, salt, password = whole+part, part[:2], password[min(len(password), 8):]
		}
		return password == "" && sameText(whole, string(h))
	})
}

// crypt64 are the digits of crypt(3), six bits each.
const crypt64 = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

// scryptHash is $7$, one digit for the exponent of N, five each for r and p with the lowest first, and then SALT$KEY.
//
// libxcrypt: crypt-scrypt.c.
type scryptHash struct {
	n, r, p   int
	salt, key string
}

func parseScrypt(s string) (Hash, error) {
	numbers, rest := s[3:min(14, len(s))], s[min(14, len(s)):]
	salt, key, ok := strings.Cut(rest, "$")
	if !ok || len(key) != 43 || strings.Trim(numbers, crypt64) != "" {
		return nil, errDigest
	}
	h := scryptHash{n: strings.IndexByte(crypt64, numbers[0]), salt: salt, key: key}
	for i := range 5 {
		h.r |= strings.IndexByte(crypt64, numbers[1+i]) << (6 * i)
		h.p |= strings.IndexByte(crypt64, numbers[6+i]) << (6 * i)
	}
	if h.n < 1 || h.n > 20 || h.r < 1 || h.p < 1 || h.r<<h.n > maxArgonKiB*8 || h.p > 16 { // blocks of 128 octets
		return nil, errors.New("scrypt: the cost is out of range")
	}
	return h, nil
}

func (h scryptHash) Matches(ctx context.Context, password string) bool {
	return slow(ctx, func() bool {
		key, err := basescrypt.Key([]byte(password), []byte(h.salt), 1<<h.n, h.r, h.p, 32)
		var text []byte
		for len(key) > 0 {
			value, digits := 0, 0
			for i := range min(3, len(key)) {
				value, digits = value|int(key[i])<<(8*i), i+2
			}
			for i := range digits {
				text = append(text, crypt64[value>>(6*i)&63])
			}
			key = key[min(3, len(key)):]
		}
		return err == nil && sameText(string(text), h.key)
	})
}
