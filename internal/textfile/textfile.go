// Package textfile reads text that people edit: lists of users, passwords, configurations. Such files have
// been through editors and exports of every system, and mean the same all the same.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// mark is a byte order mark in UTF-8.
const mark = "\uFEFF"

// maxSize bounds what is taken for a text; a million users are a tenth of it.
const maxSize = 1 << 30

// maxSmall limits a file that is no list of users: a configuration, a secret, certificates or keys.
const maxSmall = 16 << 20

// ErrTooLarge means that a file exceeds the limit for its kind.
var ErrTooLarge = errors.New("file is too large")

// ErrNUL means that a text contains a NUL byte.
var ErrNUL = errors.New("contains a NUL byte, probably from UTF-16 without a byte order mark: save the file as UTF-8")

var errNotUTF8 = errors.New("not UTF-8: save the file as UTF-8")

// readAll reads at most limit bytes. A file that is known to be larger is refused unread.
func readAll(r io.Reader, limit int64) ([]byte, error) {
	tooLarge := fmt.Errorf("%w: the limit is %d MiB; check that this is the right file", ErrTooLarge, limit>>20)
	var buf bytes.Buffer
	if f, ok := r.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			if info.Size() > limit {
				return nil, tooLarge
			}
			buf.Grow(int(info.Size()) + bytes.MinRead)
		}
	}
	n, err := buf.ReadFrom(io.LimitReader(r, limit+1))
	if n > limit {
		return nil, tooLarge
	}
	return buf.Bytes(), err
}

// ReadRaw is os.ReadFile for a configuration, a secret, certificates or keys.
func ReadRaw(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := readAll(f, maxSmall)
	if errors.Is(err, ErrTooLarge) {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return data, err
}

// ReadSmall is Read with the limit of ReadRaw.
func ReadSmall(path string) ([]byte, error) {
	data, err := ReadRaw(path)
	if err != nil {
		return nil, err
	}
	return From(bytes.NewReader(data), path)
}

// Read reads a file and decodes it.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return From(f, path)
}

// From reads and decodes all of r; name stands in errors.
func From(r io.Reader, name string) ([]byte, error) {
	data, err := readAll(r, maxSize)
	if err == nil {
		data, err = Decode(data)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return data, nil
}

// Decode returns a text without byte order marks, with "\n" at the end of lines. It converts UTF-16 that has a mark,
// as Windows saves it. Bytes that are not UTF-8 stay as they are: callers Check the values that they use.
func Decode(data []byte) ([]byte, error) {
	data, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(data, '\r') >= 0 {
		data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
		data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	}
	// A mark stands at the beginning of a line where files were joined.
	return bytes.ReplaceAll(data, []byte("\n"+mark), []byte("\n")), nil
}

// Lines yields the lines that say something, by number: those that are neither empty nor comments, without
// blanks around them.
func Lines(text []byte) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		n := 0
		for line := range bytes.Lines(text) {
			n++
			if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' && !yield(n, string(line)) {
				return
			}
		}
	}
}

// Check returns an error if a value from a file is not text in UTF-8. The caller adds the file and line.
func Check(values ...string) error {
	for _, value := range values {
		switch {
		case strings.IndexByte(value, 0) >= 0:
			return ErrNUL
		case !utf8.ValidString(value):
			return errNotUTF8
		}
	}
	return nil
}

// Secret returns the first line of a file, which is a secret. Blanks around it belong to it.
func Secret(path string) (string, error) {
	data, err := ReadSmall(path)
	if err != nil {
		return "", err
	}
	line, _, _ := strings.Cut(string(data), "\n")
	switch {
	case line == "":
		return "", fmt.Errorf("the first line of %s is empty", path)
	case strings.IndexByte(line, 0) >= 0:
		return "", fmt.Errorf("the first line of %s %w", path, ErrNUL)
	}
	return line, nil
}
