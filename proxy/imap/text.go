package imap

import (
	"strings"

	"murder/internal/imapwire"
)

// nameString writes a mailbox name for the client, which may take UTF-8 in quotes (RFC 6855 section 3).
func (s *session) nameString(name string) string {
	if s.utf8() && strings.IndexFunc(name, func(r rune) bool { return r >= 0x80 }) >= 0 {
		return imapwire.Quote(name)
	}
	return imapwire.Astring(name)
}

func (s *session) utf8() bool { return s.enabled&utf8Accept != 0 }

// appendName writes a mailbox name for a backend, after a space.
func appendName(dst []byte, name string) []byte {
	return imapwire.AppendString(append(dst, ' '), name)
}
