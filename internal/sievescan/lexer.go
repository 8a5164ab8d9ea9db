package sievescan

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// token matches the next token of RFC 5228 section 8.1, or any one character.
var token = regexp.MustCompile(`(?is)^(?:\s+|#[^\n]*|/\*.*?(?:\*/|$)|"(?:[^"\\]|\\.)*"?|text:.*?(?:\n\.\r?\n|$)|:?\w+|.)`)

var (
	word    = regexp.MustCompile(`^:?\w+$`)
	escaped = regexp.MustCompile(`(?s)\\(.)`)
)

// textTags are the tags of notify whose value is no recipient (RFC 5435 section 3, and its draft that Cyrus also accepts).
var textTags = []string{":message", ":from", ":importance", ":id"}

type lexer struct {
	rest string
	line int
	// doubtful is the first line that Cyrus may read differently, or 0.
	doubtful int
}

type command struct {
	name       string
	line       int
	words      []string // its tags and tests, in lowercase
	text       string   // its last string, or "" if that has the multi-line form
	recipients []string // its quoted strings, except for the values of textTags
	end        byte     // ';', '{', '}', or 0 at the end of the script
}

// command reads up to the end of a command, or to the start or end of a block.
func (l *lexer) command() (c command) {
	isText := false
	for l.rest != "" && c.end == 0 {
		t := token.FindString(l.rest)
		switch isWord := word.MatchString(t); {
		case t == ";", t == "{", t == "}":
			c.end = t[0]
		case t[0] == '"':
			c.text = escaped.ReplaceAllString(strings.TrimSuffix(t[1:], `"`), "$1")
			if !isText {
				c.recipients = append(c.recipients, c.text)
			}
			isText = false
		case isMultiline(t):
			c.text, isText = "", false
		case isWord && c.name == "":
			c.name, c.line = strings.ToLower(t), l.line
		case isWord:
			c.words = append(c.words, strings.ToLower(t))
			isText = slices.Contains(textTags, strings.ToLower(t))
		}

		l.rest = l.rest[len(t):]
		isOddBlock := t == "{" && !slices.Contains([]string{"if", "elsif", "else"}, c.name)
		if isOddBlock || isAmbiguous(t, l.rest) {
			l.doubtful = cmp.Or(l.doubtful, l.line)
		}
		l.line += strings.Count(t, "\n")
	}
	return c
}

func isMultiline(t string) bool { return strings.HasPrefix(strings.ToLower(t), "text:") }

// isAmbiguous reports whether Cyrus may end a token elsewhere than RFC 5228 does.
//
// Cyrus: in sieve/sieve-lex.l, a bare CR can end the last line of a text, a comment can continue after "**/", and a
// keyword needs no space after it.
func isAmbiguous(t, rest string) bool {
	switch lower := strings.ToLower(t); {
	case isMultiline(t):
		return strings.Contains(strings.ReplaceAll(t, "\r\n", ""), "\r")
	case strings.HasPrefix(t, "/*"):
		return strings.HasSuffix(t[2:], "**/") && strings.Contains(rest, "*/")
	default:
		return lower != ":text" && strings.HasSuffix(lower, "text") && strings.HasPrefix(rest, ":")
	}
}
