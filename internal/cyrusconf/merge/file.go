package merge

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"murder/internal/cyrusconf/syntax"
	"murder/internal/textfile"
)

const (
	maxFileSize = 1 << 20
	heading     = "# Added by murderctl backend join"
)

// file is a configuration file with pending edits. Line numbers always refer to the text on disk.
type file struct {
	path, text string
	mode       fs.FileMode
	lines      []string         // with their line endings; an edit can empty one, or put several in its place
	options    []*syntax.Option // new ones have no line number
	appended   string
	secret     bool
}

func readFile(path string) (*file, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxFileSize {
		return nil, fmt.Errorf("%s is not a regular file of at most %d MiB: check the path", path, maxFileSize>>20)
	}
	data, err := textfile.ReadRaw(path)
	if err != nil {
		return nil, err
	}

	text := string(data)
	onlyCR := strings.Contains(strings.TrimSpace(text), "\r") && !strings.Contains(text, "\n")
	if onlyCR || strings.HasPrefix(text, "\uFEFF") || strings.Contains(text, "\x00") {
		return nil, fmt.Errorf("%s: Cyrus cannot read UTF-16, a byte order mark or CR line endings: save the file as plain UTF-8 with LF", path)
	}
	return &file{path: path, text: text, mode: info.Mode().Perm(), lines: slices.Collect(strings.Lines(text))}, nil
}

// withLineEndings converts new text to the file's line endings.
func (f *file) withLineEndings(text string) string {
	if 2*strings.Count(f.text, "\r\n") > strings.Count(f.text, "\n") {
		return strings.ReplaceAll(text, "\n", "\r\n")
	}
	return text
}

func (f *file) rewrite(o *syntax.Option) {
	if o.Line > 0 {
		clear(f.lines[o.Line:o.LastLine])
		f.lines[o.Line-1] = f.withLineEndings(o.Key + ": " + o.Value + "\n")
	}
}

func (f *file) render() string {
	text, tail := strings.Join(f.lines, ""), f.appended
	for _, o := range f.options {
		if o.Line == 0 {
			tail += o.Key + ": " + o.Value + "\n"
		}
	}
	if tail == "" {
		return text
	}

	// The empty line also ends a final comment that has a backslash.
	tail = "\n" + heading + "\n" + tail
	if !strings.HasSuffix(text, "\n") {
		tail = "\n" + tail
	}
	return text + f.withLineEndings(tail)
}
