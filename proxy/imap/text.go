package imap

import (
	"strings"

	"golang.org/x/text/unicode/norm"

	"murder/internal/imapwire"
)

// nameString writes a mailbox name for the client, which may take UTF-8 in quotes (RFC 6855 section 3).
func (s *session) nameString(name string) string {
	if s.utf8() && strings.IndexFunc(name, func(r rune) bool { return r >= 0x80 }) >= 0 {
		return imapwire.Quote(name)
	}
	return imapwire.Astring(name)
}

func (s *session) utf8() bool { return s.enabled&(utf8Accept|imap4rev2) != 0 }

// normalized returns the name of the mailbox that a backend will use for ext. The backend is still sent ext, so that it
// reports the difference with OLDNAME (RFC 9051 section 6.3.9.7).
//
// Cyrus: normalize_mboxname converts to NFC in SELECT, EXAMINE, APPEND, CREATE, DELETE and RENAME. REPLACE looks the name up first.
func (s *session) normalized(ext string) string {
	if !s.utf8() || norm.NFC.IsNormalString(ext) {
		return ext
	}
	s.denormal = true
	return norm.NFC.String(ext)
}

// appendName writes a mailbox name for a backend, after a space.
func appendName(dst []byte, name string) []byte {
	return imapwire.AppendString(append(dst, ' '), name)
}
