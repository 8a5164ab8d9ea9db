package move

import (
	"regexp"
	"strings"
)

// sieveToken matches the comments, strings, words and separators of a script (RFC 5228 section 8.1).
var sieveToken = regexp.MustCompile(`(?s)#[^\n]*|/\*.*?\*/|(?i:text:).*?\n\.\r?\n|"(?:[^"\\]|\\.)*"|:?\w+|[;{}]`)

var sieveEscape = regexp.MustCompile(`(?s)\\(.)`)

// scriptNeeds is what a Sieve script refers to outside itself.
type scriptNeeds struct {
	globals  []string // the scripts of the server that it includes (RFC 6609)
	includes []string // the user's other scripts
	folders  []string // of fileinto
}

func needsOf(script string) (n scriptNeeds) {
	command, last, global := "", "", false
	for _, token := range sieveToken.FindAllString(script, -1) {
		switch token[0] {
		case '#', '/':
		case '"':
			last = sieveEscape.ReplaceAllString(token[1:len(token)-1], "$1")
		case ';', '{', '}':
			switch {
			case command == "fileinto":
				n.folders = append(n.folders, last)
			case command == "include" && global:
				n.globals = append(n.globals, last)
			case command == "include":
				n.includes = append(n.includes, last)
			}
			command, last, global = "", "", false
		default:
			if global = global || strings.EqualFold(token, ":global"); command == "" {
				command = strings.ToLower(token)
			}
		}
	}
	return n
}
