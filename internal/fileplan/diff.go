package fileplan

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/diff"
)

// Diff describes the changes as a unified diff for a terminal, without passwords.
func (p *Plan) Diff() string {
	var b strings.Builder
	for _, c := range p.changes {
		b.WriteString(c.heading() + "\n")
		if c.Secret {
			continue
		}

		oldName := c.Path
		if !c.from.exists {
			oldName = "/dev/null"
		}
		text := diff.Diff(oldName, mask(c.from.content, c.from.content), c.Path, mask(c.to.content, c.from.content))
		_, hunks, _ := strings.Cut(string(text), "\n") // the heading replaces the "diff" line
		b.WriteString(hunks)
	}
	return printable(b.String())
}

func (c change) heading() string {
	parts := []string{"change " + c.Path}
	switch {
	case !c.from.exists:
		parts = []string{"create " + c.Path, fmt.Sprintf("mode %04o", c.to.mode)}
	case c.from.mode != c.to.mode:
		parts = append(parts, fmt.Sprintf("mode %04o -> %04o", c.from.mode, c.to.mode))
	}

	if c.Owner != "" && c.from.uid != c.to.uid {
		parts = append(parts, "owner "+c.Owner)
	}
	if c.Group != "" && c.from.gid != c.to.gid {
		parts = append(parts, "group "+c.Group)
	}
	if c.Secret && c.from.content != c.to.content {
		parts = append(parts, "secret content not shown")
	}
	return strings.Join(parts, ", ")
}

var (
	// beforeSecret matches what a password follows, in comments too: the name of a setting, a flag such as that of
	// "fetchnews -p", or the user in a URL.
	beforeSecret = regexp.MustCompile(`(?i)[\w-]*(pass|pw|secret|token|cred|[_-]pin\b|key)[\w-]*"?\s*[:=][ \t]*` +
		`|cmd=.*?\s(-[pw]|--pass\w*)[ =]*` +
		`|://[^\s/:@]*:(?P<password>\S*@)`)
	// notSecret matches, at the same position, settings that only resemble those.
	notSecret = regexp.MustCompile(`(?i)^[\w-]*((_file|_path|_dir|pwcheck_method)\s*[:=]|tls_\w*key:)`)

	continuation = regexp.MustCompile(`\\[ \t\r]*\n`)
	logicalLine  = regexp.MustCompile(`(?:.*\\[ \t\r]*\n)*.*\n?`)
)

// mask hides the rest of each line from its first password on. It marks those that are not in the old text, so that the
// diff still shows a changed password.
func mask(text, old string) []byte {
	known := map[string]bool{}
	for _, line := range logicalLine.FindAllString(old, -1) {
		known[strings.TrimSpace(line)] = true
	}

	return []byte(logicalLine.ReplaceAllStringFunc(text, func(line string) string {
		shown, found := cutSecret(continuation.ReplaceAllString(line, ""))
		if !found {
			return line
		}
		shown += "********"
		if !known[strings.TrimSpace(line)] {
			shown += " (new)"
		}
		return shown + strings.Repeat("\n", strings.Count(line, "\n"))
	}))
}

func cutSecret(line string) (before string, found bool) {
	for _, m := range beforeSecret.FindAllStringSubmatchIndex(line, -1) {
		if inURL := m[2*beforeSecret.SubexpIndex("password")]; inURL >= 0 {
			return line[:inURL], true
		}
		if !notSecret.MatchString(line[m[0]:]) && strings.TrimSpace(line[m[1]:]) != "" {
			return line[:m[1]], true
		}
	}
	return line, false
}

// printable escapes control characters, and bytes that are not UTF-8.
func printable(text string) string {
	var b strings.Builder
	for rest := strings.ReplaceAll(text, "\r\n", "\n"); rest != ""; {
		r, size := utf8.DecodeRuneInString(rest)
		if r == '\n' || r == '\t' || r != utf8.RuneError && unicode.IsGraphic(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.Quote(rest[:size]), `"`))
		}
		rest = rest[size:]
	}
	return b.String()
}
