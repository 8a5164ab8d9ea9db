package auth

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"murder/internal/textfile"
)

// Fingerprint identifies the contents in use, apart from comments and the order of lines. Passwords can be guessed against
// it, so it must not leave the process.
func (w *watched) Fingerprint() string {
	w.look()
	if sum := w.fingerprint.Load(); sum != nil {
		return *sum
	}
	return fingerprintOfText(nil)
}

// AccountsFingerprint identifies the users with their states, groups and rights, but not their passwords.
func (f *File) AccountsFingerprint() string { return f.current().fingerprint() }

func (t *Users) fingerprintOfAccounts() string {
	var sum unorderedSum
	for _, a := range t.accounts {
		sum.add(fmt.Sprintln(a.Name, a.State, a.Admin, a.Proxy, slices.Sorted(slices.Values(a.Groups)), a.AllowNets, a.expires.Unix()))
	}
	return string(sum[:])
}

func fingerprintOfText(text []byte) string {
	var sum unorderedSum
	for _, line := range textfile.Lines(text) {
		sum.add(line)
	}
	return string(sum[:])
}

// unorderedSum is a checksum of lines in any order.
type unorderedSum [sha256.Size]byte

func (s *unorderedSum) add(line string) {
	for i, b := range sha256.Sum256([]byte(line)) {
		s[i] += b
	}
}
