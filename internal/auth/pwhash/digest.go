package pwhash

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash"
	"strconv"
	"strings"
	"unicode/utf16"

	"golang.org/x/crypto/md4" //nolint:staticcheck // Windows has nothing else to bring along
)

// digestForms are passwords that do not say themselves what they are, by the scheme before them.
//
// OpenLDAP: slapd-sha2, slapd-pbkdf2. 389 Directory Server, and with it FreeIPA: pbkdf2_pwd.c. Dovecot: the names in doveadm-pw(1).
var digestForms = map[string]func(string) (Hash, error){}

func init() {
	for _, form := range []struct {
		names string
		new   func() hash.Hash
	}{
		{"PLAIN-MD4", md4.New},
		{"MD5 SMD5 LDAP-MD5 PLAIN-MD5", md5.New},
		{"SHA SSHA SHA1", sha1.New},
		{"SHA256 SSHA256", sha256.New},
		{"SHA384 SSHA384", sha512.New384},
		{"SHA512 SSHA512", sha512.New},
	} {
		for name := range strings.FieldsSeq(form.names) {
			digestForms[name] = func(s string) (Hash, error) { return parseDigest(form.new, s) }
		}
	}
	digestForms["PBKDF2"] = parsePBKDF2(sha1.New)
	digestForms["PBKDF2-SHA1"] = parsePBKDF2(sha1.New)
	digestForms["PBKDF2-SHA256"] = parsePBKDF2(sha256.New)
	digestForms["PBKDF2-SHA512"] = parsePBKDF2(sha512.New)
	digestForms["PBKDF2_SHA256"] = parse389
	digestForms["NTLM"] = parseNT
	digestForms["NT"] = parseNT
	digestForms["DIGEST-MD5"] = parseDigestMD5
	digestForms["CRAM-MD5"] = parseCramMD5
	digestForms["HMAC-MD5"] = parseCramMD5
}

// unpacked undoes the end that Dovecot allows behind any scheme, .HEX or .B64: what the password is written in. Sums
// become hexadecimal.
func unpacked(scheme, rest string) (string, string) {
	scheme, end, packed := strings.Cut(scheme, ".")
	if !packed {
		return scheme, rest
	}
	data, err := anyBase64(rest)
	if end == "HEX" {
		data, err = hex.DecodeString(rest)
	}
	switch {
	case err != nil || end != "HEX" && end != "B64" && end != "BASE64":
		return scheme + "." + end, rest
	case digestForms[scheme] != nil && !bytes.HasPrefix(data, []byte("$")):
		return scheme, hex.EncodeToString(data)
	}
	return scheme, string(data)
}

var errDigest = errors.New("the hash is corrupt: its length does not match its scheme")

// digest is one round of a hash function over the password and a salt.
type digest struct {
	new       func() hash.Hash
	sum, salt []byte
	before    string // what stands before the password
}

// parseDigest reads a sum and the salt behind it, in hexadecimal or base64.
func parseDigest(newHash func() hash.Hash, s string) (Hash, error) {
	size := newHash().Size()
	data, err := hex.DecodeString(s)
	if err != nil || len(data) < size {
		data, err = anyBase64(s)
	}
	if err != nil || len(data) < size {
		return nil, errDigest
	}
	return digest{new: newHash, sum: data[:size], salt: data[size:]}, nil
}

func (d digest) Matches(_ context.Context, password string) bool {
	h := d.new()
	h.Write([]byte(d.before + password))
	h.Write(d.salt)
	return subtle.ConstantTimeCompare(h.Sum(nil), d.sum) == 1
}

// digestMD5 is what a server needs for the DIGEST-MD5 mechanism (RFC 2831): the sum of user:realm:password. Without the
// user nothing can be compared with it.
type digestMD5 struct {
	None
	sum []byte
}

func parseDigestMD5(s string) (Hash, error) {
	sum, err := hex.DecodeString(s)
	if err != nil || len(sum) != md5.Size {
		return nil, errDigest
	}
	return digestMD5{sum: sum}, nil
}

// of returns the password of a user. Dovecot: the realm is what follows "@" in his name.
func (d digestMD5) of(user string) Hash {
	name, realm, _ := strings.Cut(user, "@")
	return digest{new: md5.New, sum: d.sum, before: name + ":" + realm + ":"}
}

type pbkdf2Hash struct {
	new        func() hash.Hash
	salt, key  []byte
	iterations int
}

// parsePBKDF2 reads ITERATIONS$SALT$KEY in base64, as OpenLDAP writes it, and $1$SALT$ITERATIONS$KEY with a
// readable salt and a hexadecimal key, as Dovecot does.
func parsePBKDF2(newHash func() hash.Hash) func(string) (Hash, error) {
	return func(s string) (Hash, error) {
		h := pbkdf2Hash{new: newHash}
		var errs [3]error
		switch fields := strings.Split(s, "$"); len(fields) {
		case 3:
			h.iterations, errs[0] = strconv.Atoi(fields[0])
			h.salt, errs[1] = anyBase64(fields[1])
			h.key, errs[2] = anyBase64(fields[2])
		case 5:
			h.iterations, errs[0] = strconv.Atoi(fields[3])
			h.salt = []byte(fields[2])
			h.key, errs[2] = hex.DecodeString(fields[4])
		}
		if errors.Join(errs[:]...) != nil || h.iterations < 1 || h.iterations > maxIters*10 || len(h.key) < 16 {
			return nil, errors.New("PBKDF2: the hash is corrupt")
		}
		return h, nil
	}
}

func (h pbkdf2Hash) Matches(ctx context.Context, password string) bool {
	return slow(ctx, func() bool {
		key, err := pbkdf2.Key(h.new, password, h.salt, h.iterations, len(h.key))
		return err == nil && subtle.ConstantTimeCompare(key, h.key) == 1
	})
}

// parse389 reads what 389 Directory Server writes: four octets of iterations, 64 of salt and 256 of key, whose
// beginning is proof enough and costs an eighth.
func parse389(s string) (Hash, error) {
	data, err := anyBase64(s)
	if err != nil || len(data) != 4+64+256 {
		return nil, errDigest
	}
	h := pbkdf2Hash{new: sha256.New, iterations: int(binary.BigEndian.Uint32(data)), salt: data[4:68], key: data[68 : 68+sha256.Size]}
	if h.iterations < 1 || h.iterations > maxIters*10 {
		return nil, errDigest
	}
	return h, nil
}

// ntHash is the MD4 of Windows.
type ntHash []byte

func parseNT(s string) (Hash, error) {
	sum, err := hex.DecodeString(s)
	if err != nil || len(sum) != md4.Size {
		return nil, errDigest
	}
	return ntHash(sum), nil
}

func (h ntHash) Matches(_ context.Context, password string) bool {
	sum := md4.New()
	for _, unit := range utf16.Encode([]rune(password)) {
		sum.Write([]byte{byte(unit), byte(unit >> 8)})
	}
	return subtle.ConstantTimeCompare(sum.Sum(nil), h) == 1
}

// cramMD5 is the state of HMAC-MD5 after the key: what a server needs for the CRAM-MD5 mechanism, and what
// "doveadm pw" of Dovecot 2.2 writes unless told otherwise.
type cramMD5 [2 * md5.Size]byte

func parseCramMD5(s string) (Hash, error) {
	var c cramMD5
	if n, err := hex.Decode(c[:], []byte(s[:min(len(s), 2*len(c))])); err != nil || n != len(c) || len(s) != 2*len(c) {
		return nil, errDigest
	}
	return c, nil
}

func (c cramMD5) Matches(_ context.Context, password string) bool {
	key := []byte(password)
	if len(key) > md5.BlockSize {
		sum := md5.Sum(key)
		key = sum[:]
	}
	same := 1
	for i, pad := range []byte{0x5c, 0x36} { // outer, inner
		block := make([]byte, md5.BlockSize)
		copy(block, key)
		for j := range block {
			block[j] ^= pad
		}
		same &= subtle.ConstantTimeCompare(md5State(block), c[i*md5.Size:(i+1)*md5.Size])
	}
	return same == 1
}

// md5State returns the state of MD5 after one block, with the words in the order of Dovecot, the lowest octet first.
func md5State(block []byte) []byte {
	h := md5.New()
	h.Write(block)
	state, err := h.(interface{ AppendBinary([]byte) ([]byte, error) }).AppendBinary(nil)
	if err != nil {
		return nil
	}
	words := state[4 : 4+md5.Size] // behind a name of four octets, the highest octet first
	for i := 0; i < len(words); i += 4 {
		words[i], words[i+1], words[i+2], words[i+3] = words[i+3], words[i+2], words[i+1], words[i]
	}
	return words
}

// anyBase64 reads base64 with or without padding, and with "." for "+" as some write it.
func anyBase64(s string) ([]byte, error) {
	s = strings.ReplaceAll(strings.TrimRight(s, "="), ".", "+")
	return base64.RawStdEncoding.DecodeString(s)
}

func sameText(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
