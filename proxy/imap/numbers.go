package imap

import (
	"bytes"
	"slices"
	"strings"
)

// searchArguments is how many arguments the search keys take that have any (RFC 9051 section 6.4.4, and extensions). The
// argument of a key that is not listed may be mistaken for a sequence set, which errs on the safe side.
var searchArguments = map[string]int{
	"BCC": 1, "BODY": 1, "CC": 1, "CHARSET": 1, "EMAILID": 1, "FROM": 1, "HEADER": 2, "KEYWORD": 1, "LARGER": 1, "MODSEQ": 1, "OLDER": 1,
	"PARTIAL": 1, "SMALLER": 1, "SUBJECT": 1, "TEXT": 1, "THREADID": 1, "TO": 1, "UID": 1, "UNKEYWORD": 1, "YOUNGER": 1,
}

// usesNumbers reports whether a command names messages by sequence number or forbids EXPUNGE responses, so that none may
// precede it (RFC 9051 sections 5.5 and 7.5.1).
func (c *command) usesNumbers() bool {
	args := c.line[c.args:]
	switch c.name {
	case "FETCH", "STORE", "SEARCH", "SORT", "THREAD", "COPY", "MOVE", "REPLACE":
		return true
	case "UID SORT": // its sort keys look like search keys without arguments
		args = args[sortKeysEnd(args):]
	case "UID SEARCH", "UID THREAD":
	default:
		return false
	}
	if c.open || bytes.IndexByte(args, '[') >= 0 { // the rest has not been read, or bareWords would skip a part
		return true
	}
	words := strings.Fields(strings.ToUpper(string(bareWords(args))))
	for i := 0; i < len(words); i += 1 + searchArguments[words[i]] {
		if isSequenceSet(words[i]) {
			return true
		}
	}
	return false
}

// sortKeysEnd returns the position after the list of sort keys, which may follow a list of RETURN options.
func sortKeysEnd(args []byte) int {
	end := bytes.IndexByte(args, ')') + 1
	if word, _ := cutAtom(bytes.TrimLeft(args, " ")); bytes.EqualFold(word, []byte("RETURN")) {
		end += bytes.IndexByte(args[end:], ')') + 1
	}
	return end
}

// savesResult reports whether a command may leave a search result on its connection: "$" (RFC 5182), or a context (RFC 5267).
func (c *command) savesResult() bool {
	if verb := strings.TrimPrefix(c.name, "UID "); verb != "SEARCH" && verb != "SORT" {
		return false
	}
	words := strings.Fields(strings.ToUpper(string(bareWords(c.line[c.args:]))))
	return slices.Contains(words, "RETURN") && (slices.Contains(words, "SAVE") || slices.Contains(words, "UPDATE"))
}
