// Package userlist reads a list of users or mailboxes as an editor or a spreadsheet saves it: one name per line, or CSV with
// commas, semicolons or tabs, with or without a header.
package userlist

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"murder/internal/textfile"
)

const (
	// MaxRows is how many names a list may have.
	MaxRows = 50_000
	maxSize = 16 << 20
	// A cell takes up to a hundred bytes of memory while its row is parsed, and 16 afterwards, even if it is empty.
	maxRowSize = 256 << 10
	maxCells   = 200 * MaxRows
)

// Row is one name, with the values of its optional columns.
type Row struct {
	Line                 int
	Name, Quota, Backend string
}

// List is the content of a file.
type List struct {
	Rows  []Row
	Notes []string // on what was ignored
	// OnlyUsers is set if the header says that the names are addresses or login names, so that none is a mailbox's.
	OnlyUsers bool
}

// record is a row that is not empty. It ends with its last cell that has text.
type record struct {
	line  int
	cells []string
}

// Read reads a list. Without a header, its columns are the name and then the optional ones, in that order.
func Read(r io.Reader, optional ...Column) (List, error) {
	text, err := readText(r)
	if err != nil {
		return List{}, err
	}
	records, err := split(text)
	if err != nil {
		return List{}, err
	}
	layout, records, err := findLayout(records, optional)
	if err != nil {
		return List{}, err
	}

	list := List{Notes: layout.notes, OnlyUsers: layout.onlyUsers}
	var problems Problems
	for _, rec := range records {
		if slices.Equal(rec.cells, layout.header) { // exports were joined
			continue
		}
		row, err := layout.row(rec)
		problems.Add(rec.line, err)
		list.Rows = append(list.Rows, row)
	}

	switch {
	case len(list.Rows) == 0:
		return List{}, errors.New("the list has no names")
	case len(list.Rows) > MaxRows:
		return List{}, errTooMany
	}
	return list, problems.Err()
}

var errTooMany = fmt.Errorf("the list has more than %d names: split it", MaxRows)

func readText(r io.Reader) (string, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxSize+1))
	if err != nil {
		return "", err
	}
	if len(data) > maxSize {
		return "", fmt.Errorf("the list is larger than %d MiB: check that this is the right file", maxSize>>20)
	}

	decoded, err := textfile.Decode(data)
	if err != nil || bytes.HasPrefix(data, []byte("PK\x03\x04")) || bytes.IndexByte(decoded, 0) >= 0 {
		return "", errors.New("this is not a text file, or is UTF-16 without a byte order mark: save the list as CSV in UTF-8")
	}
	return strings.TrimSuffix(string(decoded), "\x1a"), nil // Windows's copy command appends Ctrl-Z
}

var (
	separatorLine = regexp.MustCompile(`^"?(?i:sep)=([,;\t|])"?[,;\t ]*\n`)  // Excel's
	notSeparating = regexp.MustCompile(`(?m)^#.*|(?:([,;|])[ \t]+)?"[^"]*"`) // comments, and quoted cells with their padding
)

// separator returns the one that most lines have. A comma loses a tie, because it is also a decimal point.
func separator(text string) rune {
	text = notSeparating.ReplaceAllString(text, `${1}"`) // a quotation mark stays, or the tabs between quoted cells would be trimmed
	best, most := ',', 0
	if strings.Contains(text, "\"\t") { // also if all further cells are empty
		best = '\t'
	}

	for _, candidate := range "\t;|," {
		lines := 0
		for line := range strings.Lines(text) {
			if strings.ContainsRune(strings.TrimSpace(line), candidate) {
				lines++
			}
		}
		if lines > most {
			best, most = candidate, lines
		}
	}
	return best
}

func split(text string) (records []record, err error) {
	comma := separator(text)
	if declared := separatorLine.FindStringSubmatch(text); declared != nil {
		comma, text = rune(declared[1][0]), "#"+text // as a comment, it keeps the line numbers
	}
	if err := checkRowSizes(text); err != nil {
		return nil, err
	}

	r := csv.NewReader(strings.NewReader(text))
	r.Comma, r.Comment, r.FieldsPerRecord, r.TrimLeadingSpace = comma, '#', -1, comma != '\t'
	r.ReuseRecord = true

	kept := 0
	for len(records) <= 2*MaxRows { // Read has the exact limit, which headers do not count towards
		cells, err := r.Read()
		if errors.Is(err, io.EOF) {
			return records, nil
		}
		if bad, ok := errors.AsType[*csv.ParseError](err); ok {
			return nil, fmt.Errorf("line %d: a quotation mark is missing or misplaced", bad.StartLine)
		}

		for i, cell := range cells {
			cells[i] = strings.TrimFunc(cell, isInvisible)
		}
		for len(cells) > 0 && cells[len(cells)-1] == "" {
			cells = cells[:len(cells)-1]
		}
		if len(cells) > 0 && !isComment(cells[0]) {
			line, _ := r.FieldPos(0)
			records = append(records, record{line, slices.Clone(cells)})
			kept += len(cells)
		}
		if kept > maxCells {
			return nil, fmt.Errorf("the list has more than %d cells: remove the unused columns", maxCells)
		}
	}
	return nil, errTooMany
}

// checkRowSizes allows for quoted cells, which continue a row on the next line.
func checkRowSizes(text string) error {
	var number, first, size, quotes int
	for line := range strings.Lines(text) {
		number++
		if quotes%2 == 0 {
			first, size = number, 0
		}
		if size == 0 && line[0] == '#' {
			continue
		}

		size += len(line)
		quotes += strings.Count(line, `"`)
		if size > maxRowSize {
			return fmt.Errorf("line %d: the row is longer than %d KiB: put each name on its own line, "+
				"and check the quotation marks", first, maxRowSize>>10)
		}
	}
	return nil
}

// isComment includes the Markdown fences around a list that was pasted from a ticket.
func isComment(cell string) bool {
	return strings.HasPrefix(cell, "#") || strings.HasPrefix(cell, "```")
}

// isInvisible includes the zero-width characters that come with text pasted from web pages.
func isInvisible(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }
