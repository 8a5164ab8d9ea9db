// Package syntax parses imapd.conf and cyrus.conf, whose grammar is the same in Cyrus 3.2 to 3.12.
//
// A line whose intent is clear is accepted even if Cyrus would reject or misread it, and gets a Flaw. An importer can ignore
// flaws; a program that edits the live files must not. Messages never quote a value, which could be a password.
package syntax

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
)

// Include is the key of the directive that reads another file.
const Include = "@include"

// space is what C's isspace accepts.
const space = " \t\r\n\v\f"

// Option is a setting or directive of imapd.conf.
type Option struct {
	Key, Value, File string // Key is in lower case
	Line, LastLine   int
	Flaw             string
}

var optionName = regexp.MustCompile(`^([a-z0-9_-]+|@include)$`)

// Options parses one imapd.conf, and does not follow includes.
//
// Cyrus: config_read_file in libconfig.c joins lines before it looks for comments and colons, and adds no space.
func Options(file, text string) ([]Option, error) {
	var options []Option
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	for i := 0; i < len(lines); {
		line, count, flaw := join(lines[i:])
		o := Option{File: file, Line: i + 1, LastLine: i + count, Flaw: flaw}
		i += count
		if strings.Trim(line, space) == "" || isComment(line) {
			continue
		}

		key, value, ok := strings.Cut(strings.TrimLeft(line, space), ":")
		if !ok {
			return nil, fmt.Errorf("%s:%d: want \"option: value\"", file, o.Line)
		}
		key = strings.ToLower(key)
		o.Key, o.Value = strings.TrimSpace(key), strings.Trim(value, space)

		switch {
		case !optionName.MatchString(key):
			o.Flaw = "invalid option name: use only letters, digits, - and _ before the colon"
		case o.Value == "":
			o.Flaw = "Cyrus rejects an empty value: remove the line"
		case o.Key == Include && !filepath.IsAbs(o.Value):
			o.Flaw = "a relative @include depends on each program's working directory: use an absolute path"
			o.Value = filepath.Join(filepath.Dir(file), o.Value)
		}
		options = append(options, o)
	}
	return options, nil
}

func isComment(line string) bool { return strings.HasPrefix(strings.TrimLeft(line, space), "#") }

// join returns the first line with its continuations, and how many lines that is.
func join(lines []string) (joined string, count int, flaw string) {
	var b strings.Builder
	for i, line := range lines {
		rest, more := strings.CutSuffix(strings.TrimRight(line, space), `\`)
		exact := strings.HasSuffix(line, `\`)
		if !more || !exact && isComment(lines[0]) {
			return b.String() + line, i + 1, flaw
		}
		if !exact {
			flaw = "Cyrus does not continue a line if a space or carriage return follows the backslash: join the lines"
		}
		b.WriteString(rest)
	}
	return b.String(), len(lines), "the file ends with a backslash: remove it"
}

// Switch reads a boolean by its first letters, so a comment may follow. Unlike Cyrus (config_parse_switch), it accepts upper case.
func Switch(v string) (value, ok bool) {
	v = strings.ToLower(v) + "  "
	switch {
	case strings.ContainsRune("1yt", rune(v[0])), v[:2] == "on":
		return true, true
	case strings.ContainsRune("0nf", rune(v[0])), v[:2] == "of":
		return false, true
	}
	return false, false
}

// Words splits a list such as admins. As in Cyrus (global.c, global_authisa), a no-break space separates nothing, and # starts no comment.
func Words(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(space, r) })
}
