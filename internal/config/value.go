package config

import (
	"bytes"
	"reflect"
	"strings"
)

// valueError is the error of a type that parses its own text. If the value is a number or a boolean, the TOML decoder
// returns it without a key or a line.
type valueError struct{ text, message string }

func (e *valueError) Error() string { return e.message }

// locate finds the first key of such a type that has the value.
func (e *valueError) locate(data []byte, file string) Problem {
	p := Problem{File: file, Message: e.message}
	for key, at := range positions(data) {
		parts, _ := splitKey(key) // keyPath has written it
		t, _ := typeOf(parts)
		_, rest, _ := bytes.Cut(data[at.Offset:], []byte("="))
		words := strings.FieldsFunc(string(rest[:min(len(rest), 100)]), func(r rune) bool { return r <= ' ' || r == '#' })
		parsed := isDuration(t) || t == reflect.TypeFor[Rate]()
		if parsed && len(words) > 0 && words[0] == e.text && (p.Line == 0 || at.Line < p.Line) {
			p.Key, p.Line, p.Column = key, at.Line, at.Column
		}
	}
	return p
}
