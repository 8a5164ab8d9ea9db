package imap

import (
	"bytes"
	"strings"
)

// extensions is a set of the extensions that change a connection permanently once they are enabled.
type extensions uint8

const (
	condstore extensions = 1 << iota
	qresync
	utf8Accept
	imap4rev2
)

// enableable lists what ENABLE can turn on. Other names are ignored (RFC 5161 section 3.1).
var enableable = [...]struct {
	name          string
	bit, includes extensions
}{
	{"CONDSTORE", condstore, 0},
	{"QRESYNC", qresync, condstore}, // RFC 7162 section 3.2.3
	{"UTF8=ACCEPT", utf8Accept, 0},
	{"IMAP4REV2", imap4rev2, 0},
}

// extensionNamed returns what ENABLE turns on for a name in upper case.
func extensionNamed(name string) extensions {
	for _, e := range enableable {
		if e.name == name {
			return e.bit | e.includes
		}
	}
	return 0
}

// names returns the arguments of the ENABLE that turns the set on.
func (set extensions) names() (list []string) {
	if set&qresync != 0 {
		set &^= condstore
	}
	for _, e := range enableable {
		if set&e.bit != 0 {
			list = append(list, e.name)
		}
	}
	return list
}

// noteCondstore records that a command turns CONDSTORE on, so that the session's other backends get it too. args is what
// follows the verb, or the mailbox if there is one.
func (s *session) noteCondstore(verb string, args []byte) {
	if s.modseq && s.enabled&condstore == 0 && s.promised.Has("CONDSTORE") && enablesCondstore(verb, args) {
		s.enabled |= condstore
	}
}

// enablesCondstore reports whether a command is one of those in RFC 7162 section 3.1. A search text, keyword or header name
// that happens to be one of the words does not count.
func enablesCondstore(verb string, args []byte) bool {
	words := strings.Fields(strings.ToUpper(string(bareWords(args))))
	for i, word := range words {
		var found bool
		switch strings.TrimPrefix(verb, "UID ") {
		case "SELECT", "EXAMINE":
			found = word == "CONDSTORE"
		case "STATUS":
			found = word == "HIGHESTMODSEQ"
		case "FETCH":
			found = word == "MODSEQ" || word == "CHANGEDSINCE"
		case "STORE":
			found = word == "UNCHANGEDSINCE" && i == 1
		case "SEARCH", "SORT", "THREAD":
			found = word == "MODSEQ" && i+1 < len(words) && (strings.Trim(words[i+1], "0123456789") == "" || words[i+1] == `"`)
		}
		if found {
			return true
		}
	}
	return false
}

// bareWords returns args without parentheses and sections in brackets, and with a lone quote for each quoted string.
func bareWords(args []byte) (bare []byte) {
	for i := 0; i < len(args); i++ {
		switch args[i] {
		case '(', ')':
			bare = append(bare, ' ')
		case '[':
			i += max(bytes.IndexByte(args[i:], ']'), 0)
		case '"':
			for i++; i < len(args) && args[i] != '"'; i++ {
				if args[i] == '\\' {
					i++
				}
			}
			bare = append(bare, ` " `...)
		default:
			bare = append(bare, args[i])
		}
	}
	return bare
}

// mentionsModseq reports whether a line contains a word that turns CONDSTORE on in some command. A backend may accept more
// forms than enablesCondstore does, so its connection is treated as changed in any case.
func mentionsModseq(line []byte) bool {
	return countFold(line, "CONDSTORE")+countFold(line, "CHANGEDSINCE")+countFold(line, "MODSEQ") > 0
}
