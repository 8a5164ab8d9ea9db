package imapclient

import (
	"strings"

	"murder/internal/backend"
	"murder/internal/imapwire"
)

// ByeError is an untagged BYE with which the server closed the connection.
type ByeError struct {
	Alert bool   // the text is meant for the user (RFC 9051 section 7.1)
	Text  string // one line of limited length
}

func (e *ByeError) Error() string { return "backend said BYE: " + e.Text }

// Is makes the error match backend.ErrGoodbye, and backend.ErrLeftOpen if it reports that assertion.
func (e *ByeError) Is(target error) bool {
	return target == backend.ErrGoodbye || target == backend.ErrLeftOpen && strings.Contains(e.Text, "!open_mailboxes_exist()")
}

const maxByeText = 1000

// ParseBye reads an untagged BYE.
func ParseBye(line []byte) *ByeError {
	_, code, text := imapwire.ParseStatus(line)
	text = strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, text[:min(len(text), maxByeText)])
	if strings.HasSuffix(text, "}") || text == "" { // a client must not take it for a literal
		text += "."
	}
	return &ByeError{Alert: imapwire.CodeName(code) == "ALERT", Text: text}
}

func isBye(line []byte) bool { return imapwire.HasPrefixFold(line, "* BYE ") }
