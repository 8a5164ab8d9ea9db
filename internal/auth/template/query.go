package template

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Query is a query of the operator with parameters in the places of its values.
type Query struct {
	Text       string
	parameters []Template
}

// ParseQuery reads a query as Dovecot's password_query has it. Each text in quotes that holds a letter such as %u
// becomes a parameter, so a user's name never becomes part of the query. mark returns how the database writes the
// parameter with a number from 1.
func ParseQuery(text string, mark func(n int) string) (Query, error) {
	var q Query
	var b strings.Builder
	add := func(part string) error {
		t, err := Parse(part, "")
		if err != nil {
			return err
		}
		q.parameters = append(q.parameters, t)
		b.WriteString(mark(len(q.parameters)))
		return nil
	}
	for i := 0; i < len(text); {
		switch c := text[i]; {
		case c == '\'' || c == '"':
			end := i + 1
			for ; end < len(text); end++ {
				if text[end] == c {
					if end+1 == len(text) || text[end+1] != c {
						break
					}
					end++ // a quote within, written twice
				}
			}
			if end >= len(text) {
				return q, fmt.Errorf("the quote %c at %.20q is not closed", c, text[i:])
			}
			literal := text[i : end+1]
			i = end + 1
			if !strings.Contains(literal, "%") {
				b.WriteString(literal)
				continue
			}
			if err := add(strings.ReplaceAll(literal[1:len(literal)-1], string([]byte{c, c}), string(c))); err != nil {
				return q, err
			}
		case c == '%' && i+1 < len(text) && text[i+1] != ' ': // without quotes; "a % 2" is arithmetic
			end := i + 2
			if text[i+1] == '{' {
				if n := strings.IndexByte(text[i:], '}'); n > 0 {
					end = i + n + 1
				}
			}
			if err := add(text[i:end]); err != nil {
				return q, err
			}
			i = end
		default:
			b.WriteByte(c)
			i++
		}
	}
	q.Text = strings.TrimRight(b.String(), " \t\r\n;")
	for _, t := range q.parameters {
		if t.Uses('u') || t.Uses('n') {
			return q, nil
		}
	}
	return q, errors.New("does not refer to the user: it contains neither '%u' nor '%n'")
}

// SplitsName reports whether the query uses a name without its domain.
func (q Query) SplitsName() bool {
	return slices.ContainsFunc(q.parameters, func(t Template) bool { return t.Uses('n') })
}

// SeesDomain reports whether the domain of a name reaches the database at all.
func (q Query) SeesDomain() bool {
	return slices.ContainsFunc(q.parameters, func(t Template) bool { return t.Uses('d') || t.Uses('u') })
}

var (
	innermost  = regexp.MustCompile(`'[^']*'|\([^()']*\)`)
	selectList = regexp.MustCompile(`(?is)^\s*SELECT\s(.*?)\sFROM\s`)
	columnName = regexp.MustCompile("(\\w+)[\"`]?\\s*$")
)

// Columns returns the names of the query's columns in lower case, or nil if its text does not show them all.
func (q Query) Columns() (names []string) {
	text := q.Text
	for innermost.MatchString(text) { // commas and FROM within them do not count
		text = innermost.ReplaceAllString(text, " ? ")
	}
	list := selectList.FindStringSubmatch(text)
	if list == nil {
		return nil
	}
	for column := range strings.SplitSeq(list[1], ",") {
		name := columnName.FindStringSubmatch(column)
		if name == nil {
			return nil
		}
		names = append(names, strings.ToLower(name[1]))
	}
	return names
}

// Values returns the parameters for a user.
func (q Query) Values(v Values) []string {
	list := make([]string, len(q.parameters))
	for i, t := range q.parameters {
		list[i] = t.Fill(v, func(s string) string { return s })
	}
	return list
}
