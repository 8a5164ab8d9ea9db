// Package safejson writes JSON that is safe to show on a terminal. Package json leaves DEL, C1 controls and the
// characters that reorder or hide text as they are, and senders and users can put those into names.
package safejson

import (
	"encoding/json"
	"fmt"
	"io"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Escape writes those characters as \uXXXX. They can occur only in strings, so the document keeps its value.
func Escape(doc []byte) []byte {
	var escaped []byte
	copied := 0
	for i := 0; i < len(doc); {
		if doc[i] < unicode.MaxASCII {
			i++
			continue
		}

		r, size := utf8.DecodeRune(doc[i:])
		if r == utf8.RuneError || unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp) {
			escaped = append(escaped, doc[copied:i]...)
			for _, unit := range utf16.AppendRune(nil, r) { // RFC 8259 section 7
				escaped = fmt.Appendf(escaped, `\u%04x`, unit)
			}
			copied = i + size
		}
		i += size
	}

	if copied == 0 {
		return doc
	}
	return append(escaped, doc[copied:]...)
}

// NewEncoder is json.NewEncoder with Escape.
func NewEncoder(w io.Writer) *json.Encoder { return json.NewEncoder(Writer(w)) }

// Writer returns a writer that applies Escape. A character must not be split between two writes.
func Writer(w io.Writer) io.Writer { return writer{w} }

type writer struct{ to io.Writer }

func (w writer) Write(p []byte) (int, error) {
	if _, err := w.to.Write(Escape(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}
