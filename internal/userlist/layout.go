package userlist

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"murder/internal/textfile"
)

// Column is a kind of value in a list.
type Column string

// The columns. Every list has names.
const (
	name    Column = "name"
	Quota   Column = "quota"
	Backend Column = "backend"
)

// headings are what a header may call each column. The earlier one counts if it has several: beside "Login", "Name" is a
// person's name.
var headings = map[Column][]string{
	name: {"user", "users", "username", "userid", "login", "uid", "samaccountname", "account", "mailbox", "mailboxes",
		"email", "emailaddress", "mail", "name"},
	Quota:   {"quota", "mailquota", "limit"},
	Backend: {"backend", "server", "mailhost"},
}

// mixedHeadings are those of a column that may have mailboxes as well as users.
var mixedHeadings = []string{"user", "users", "mailbox", "mailboxes", "name"}

// maxTitleRows is how many rows may precede the header.
const maxTitleRows = 5

var (
	quotaWithUnit = regexp.MustCompile(`^(quota|limit)(?:in)?([kmgt]i?b)$`)
	bareNumber    = regexp.MustCompile(`^[\d.,]+$`)
)

// layout says where a file has its columns.
type layout struct {
	index  map[Column]int
	width  int
	header []string
	unit   string // of quotas, from a heading such as "Quota (MB)"
	notes  []string

	onlyUsers bool
}

// heading drops a cell's case, spaces and punctuation, and splits off a unit. It also drops bytes that are not UTF-8: a column
// with a no-break space of another encoding in its heading must be reported, not ignored.
func heading(cell string) (word, unit string) {
	word = strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) || r == unicode.ReplacementChar || strings.ContainsRune("-_()[]:*", r) {
			return -1
		}
		return unicode.ToLower(r)
	}, cell)
	if parts := quotaWithUnit.FindStringSubmatch(word); parts != nil {
		return parts[1], parts[2]
	}
	return word, ""
}

// findColumn returns the cells that have a column's most preferred heading.
func findColumn(cells []string, column Column) (found []int) {
	for _, want := range headings[column] {
		for i, cell := range cells {
			if word, _ := heading(cell); word == want {
				found = append(found, i)
			}
		}
		if len(found) > 0 {
			break
		}
	}
	return found
}

// findHeader returns the index of the header, or -1. Below a title it needs a second heading, because a user can be called "mail".
func findHeader(records []record) int {
	for i, rec := range records[:min(len(records), maxTitleRows+1)] {
		has := func(column Column) bool { return len(findColumn(rec.cells, column)) > 0 }
		hasSize := slices.ContainsFunc(rec.cells, func(cell string) bool { return cell != "" && unicode.IsDigit(rune(cell[0])) })
		if has(name) && (i == 0 && !hasSize || has(Quota) || has(Backend)) {
			return i
		}
		if len(rec.cells) > 1 {
			break
		}
	}
	return -1
}

// findLayout returns the layout, and the records below the header.
func findLayout(records []record, optional []Column) (layout, []record, error) {
	columns := append([]Column{name}, optional...)
	l := layout{index: make(map[Column]int), width: len(columns)}
	at := findHeader(records)
	if at < 0 && len(records) > 0 && len(findColumn(records[0].cells, Quota)) > 0 {
		return l, nil, fmt.Errorf(`line %d: the header has no column of names: call it "user"`, records[0].line)
	}
	if at < 0 {
		for i, column := range columns {
			l.index[column] = i
		}
		return l, records, nil
	}

	header := records[at]
	l.header, l.width = header.cells, len(header.cells)
	ignored := slices.Clone(header.cells)
	for _, column := range columns {
		switch found := findColumn(header.cells, column); {
		case len(found) > 1:
			return l, nil, fmt.Errorf("line %d: two columns are called %.40q: remove one", header.line, header.cells[found[0]])
		case len(found) == 1:
			if err := textfile.Check(header.cells[found[0]]); err != nil {
				return l, nil, fmt.Errorf("line %d: %w", header.line, err)
			}
			l.index[column], ignored[found[0]] = found[0], ""
		}
	}
	word, _ := heading(header.cells[l.index[name]])
	l.onlyUsers = !slices.Contains(mixedHeadings, word)
	if i, ok := l.index[Quota]; ok {
		_, l.unit = heading(header.cells[i])
	}

	note := fmt.Sprintf("line %d is the header", header.line)
	if at > 0 {
		note += "; the lines above it are ignored"
	}
	ignored = slices.DeleteFunc(ignored, func(cell string) bool { return cell == "" })
	if len(ignored) > 0 {
		note += fmt.Sprintf("; ignored columns: %.200q", strings.Join(ignored, ", "))
	}
	l.notes = []string{note}
	return l, records[at+1:], nil
}

func (l layout) row(rec record) (Row, error) {
	cell := func(column Column) string {
		if i, ok := l.index[column]; ok && i < len(rec.cells) {
			return rec.cells[i]
		}
		return ""
	}
	row := Row{Line: rec.line, Name: cell(name), Quota: cell(Quota), Backend: cell(Backend)}
	if bareNumber.MatchString(row.Quota) {
		row.Quota += l.unit
	}

	switch {
	case len(rec.cells) > l.width && l.header == nil:
		return row, fmt.Errorf(`it has %d columns: add a header line, and call the column of the names "user"`, len(rec.cells))
	case len(rec.cells) > l.width:
		return row, fmt.Errorf("it has %d columns, but the header has %d", len(rec.cells), l.width)
	case row.Name == "":
		return row, errors.New("the name is empty")
	case l.onlyUsers && strings.Contains(row.Name, "/"):
		return row, fmt.Errorf(`%.80q is not a user: for a list with mailboxes, call the column "mailbox"`, row.Name)
	}
	return row, textfile.Check(row.Name, row.Quota, row.Backend)
}
