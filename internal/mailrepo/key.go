package mailrepo

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"os"
	"path/filepath"

	"filippo.io/age"

	"murder/internal/atomicfile"
	"murder/internal/textfile"
)

// Key encrypts and decrypts a repository. Its file is an identity file of age.
type Key struct{ identity *age.X25519Identity }

// CreateKey generates a key, and stores it in a new file.
func CreateKey(path string) (*Key, error) {
	identity, err := age.GenerateX25519Identity() //nolint:staticcheck // Debian's age cannot read post-quantum keys, which need 1.3
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}

	_, err = fmt.Fprintf(f, "# The key of the mail backups. Keep a copy elsewhere: nothing can be restored without it.\n%s\n", identity)
	if err := cmp.Or(err, f.Sync(), f.Close(), atomicfile.SyncDir(filepath.Dir(path))); err != nil {
		os.Remove(path)
		return nil, err
	}
	return &Key{identity}, nil
}

// ReadKey reads a key file.
func ReadKey(path string) (*Key, error) {
	text, err := textfile.ReadSmall(path)
	if err != nil {
		return nil, err
	}

	var lines []string
	for _, line := range textfile.Lines(bytes.ToUpper(text)) {
		lines = append(lines, line)
	}
	if len(lines) != 1 {
		return nil, fmt.Errorf("%s has %d lines that are not comments: want one, which begins with AGE-SECRET-KEY-1", path, len(lines))
	}

	identity, err := age.ParseX25519Identity(lines[0])
	if err != nil { // its text could show a part of the key
		return nil, fmt.Errorf("%s has no valid key: want AGE-SECRET-KEY-1 and 58 more characters; compare it with your copy", path)
	}
	return &Key{identity}, nil
}

// mac returns a keyed hash. Each purpose gets other results.
func (k *Key) mac(purpose string) hash.Hash {
	return hmac.New(sha256.New, []byte(purpose+" "+k.identity.String()))
}

func (k *Key) id() string { return hex.EncodeToString(k.mac("id").Sum(nil)[:8]) }
