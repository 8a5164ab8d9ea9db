package imap

import (
	"bytes"
	"strings"

	"murder/internal/imapwire"
)

// kind is what the head of a response line tells.
type kind uint8

const (
	kindOther    kind = iota // untagged, passed on
	kindMailbox              // untagged, about the selected mailbox of that connection
	kindList                 // untagged LIST
	kindOwn                  // untagged, about the connection itself: never passed on
	kindAlert                // untagged OK, NO or BAD with [ALERT]
	kindBye                  // untagged BYE
	kindContinue             // "+"
	kindTagged               // with a tag
)

// classify looks at the head of a response line, at least 64 octets or the whole line.
func classify(head []byte) kind {
	if len(head) == 0 || head[0] == '+' {
		return kindContinue
	}
	rest, ok := bytes.CutPrefix(head, []byte("* "))
	if !ok {
		return kindTagged
	}
	word, rest := imapwire.CutWord(rest)
	switch strings.ToUpper(string(word)) {
	case "BYE":
		return kindBye
	case "CAPABILITY", "ENABLED", "ID":
		return kindOwn
	case "LIST":
		return kindList
	case "FLAGS", "VANISHED":
		return kindMailbox
	case "OK", "NO", "BAD":
		if imapwire.HasPrefixFold(rest, "[ALERT]") {
			return kindAlert
		}
		return kindOther
	}
	if len(word) > 0 && word[0] >= '0' && word[0] <= '9' {
		// EXISTS, RECENT, EXPUNGE, FETCH, UIDFETCH: each is about a message of a selected mailbox.
		return kindMailbox
	}
	return kindOther
}

// plain are texts of Cyrus's refusals that come without a response code, and the code (RFC 5530) each
// deserves. Clients can act on a code only. The first that is found in the text counts.
var plain = []struct{ text, code string }{
	{"does not exist", "NONEXISTENT"},
	{"permission denied", "NOPERM"},
	{"already exists", "ALREADYEXISTS"},
	{"over quota", "OVERQUOTA"},
	{"mupdate", "UNAVAILABLE"},                 // the map could not be told
	{"no connection to server", "UNAVAILABLE"}, // nor could it be reached
	{"no authentication to server", "UNAVAILABLE"},
	{"timed out waiting for server", "UNAVAILABLE"},
	{"unavailable", "UNAVAILABLE"},
	{"currently reserved", "UNAVAILABLE"},
	{"moved to another server", "UNAVAILABLE"},
	{"is locked", "INUSE"},
	{"invalid mailbox name", "CANNOT"},
	{"operation is not supported", "CANNOT"},
	{"i/o error", "SERVERBUG"},
}

// refusalOf is a backend's NO or BAD as the end of the client's command.
func refusalOf(tagged []byte) *result {
	st, code, text := imapwire.ParseStatus(withCode(tagged))
	return &result{min(st, imapwire.No).String(), code, text}
}

// withCode adds the response code to a backend's NO that has none.
func withCode(tagged []byte) []byte {
	st, have, text := imapwire.ParseStatus(tagged)
	if st != imapwire.No || have != "" {
		return tagged
	}
	text = strings.ToLower(text)
	for _, p := range plain {
		if strings.Contains(text, p.text) {
			tag, _ := imapwire.CutWord(tagged)
			rest := tagged[len(tag)+len(" NO "):]
			return append(append(bytes.Clone(tag), " NO ["+p.code+"] "...), rest...)
		}
	}
	return tagged
}
