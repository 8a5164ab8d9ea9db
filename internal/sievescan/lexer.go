package sievescan

import (
	"regexp"
	"strings"
)

// token matches the next token of RFC 5228 section 8.1, or any one character.
var token = regexp.MustCompile(`(?is)^(?:\s+|#[^\n]*|/\*.*?(?:\*/|$)|"(?:[^"\\]|\\.)*"?|text:.*?(?:\n\.\r?\n|$)|:?\w+|.)`)

var (
	word    = regexp.MustCompile(`^:?\w+$`)
	escaped = regexp.MustCompile(`(?s)\\(.)`)
)

type lexer struct {
	rest string
	line int
}

type command struct {
	name  string
	line  int
	words []string // its tags and tests, in lowercase
	text  string   // its last quoted string
	end   byte     // ';', '{', '}', or 0 at the end of the script
}

// command reads up to the end of a command, or to the start or end of a block.
func (l *lexer) command() (c command) {
	for l.rest != "" && c.end == 0 {
		t := token.FindString(l.rest)
		switch isWord := word.MatchString(t); {
		case t == ";", t == "{", t == "}":
			c.end = t[0]
		case t[0] == '"':
			c.text = escaped.ReplaceAllString(strings.TrimSuffix(t[1:], `"`), "$1")
		case isWord && c.name == "":
			c.name, c.line = strings.ToLower(t), l.line
		case isWord:
			c.words = append(c.words, strings.ToLower(t))
		}

		l.rest = l.rest[len(t):]
		l.line += strings.Count(t, "\n")
	}
	return c
}
