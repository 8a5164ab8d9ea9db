package imapwire

import (
	"bytes"
	"strings"
)

// IsStatusLine reports whether a line is a status response or a continuation request. Such a line announces no literal,
// whatever it ends in: servers quote a client's announcement there (RFC 9051 section 9: resp-text).
func IsStatusLine(line []byte) bool {
	word, rest := CutWord(line)
	if string(word) == "+" {
		return true
	}
	word, _ = CutWord(rest)
	switch strings.ToUpper(string(word)) {
	case "OK", "NO", "BAD", "BYE", "PREAUTH":
		return true
	}
	return false
}

// CutWord splits b at the first space or line end.
func CutWord(b []byte) (word, rest []byte) {
	i := bytes.IndexAny(b, " \r\n")
	if i < 0 {
		return b, nil
	}
	if b[i] == ' ' {
		return b[:i], b[i+1:]
	}
	return b[:i], b[i:]
}

// HasPrefixFold reports whether b starts with prefix, ignoring case.
func HasPrefixFold(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && strings.EqualFold(string(b[:len(prefix)]), prefix)
}

// Status is the result in a status response (RFC 9051 section 7.1).
type Status uint8

// The statuses, from worst to best.
const (
	Bad Status = iota
	No
	OK
)

func (st Status) String() string { return [...]string{"BAD", "NO", "OK"}[st] }

// ParseStatus returns the status, the response code without brackets ("" for none) and the text of a status response.
// Any other line counts as Bad.
func ParseStatus(response []byte) (st Status, code, text string) {
	_, rest := CutWord(response)
	word, rest := CutWord(rest)
	switch strings.ToUpper(string(word)) {
	case "OK":
		st = OK
	case "NO":
		st = No
	default:
		st = Bad
	}
	line := strings.TrimRight(string(rest), "\r\n")
	if strings.HasPrefix(line, "[") {
		if i := strings.IndexByte(line, ']'); i > 0 {
			return st, line[1:i], strings.TrimPrefix(line[i+1:], " ")
		}
	}
	return st, "", line
}

// CodeName returns the first word of a response code in upper case.
func CodeName(code string) string {
	name, _, _ := strings.Cut(code, " ")
	return strings.ToUpper(name)
}
