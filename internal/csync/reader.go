package csync

import (
	"bufio"
	"io"
)

// Reader returns the bytes of a connection in pieces, none of which goes beyond the end of a line.
type Reader struct {
	in      *bufio.Reader
	scanner Scanner
}

// NewReader returns a Reader whose pieces have at most size bytes.
func NewReader(in io.Reader, size int) *Reader { return &Reader{in: bufio.NewReaderSize(in, size)} }

// Next returns a piece, which is valid until the next call, and the line that it ends, if any.
func (r *Reader) Next() (piece []byte, line Line, ended bool, _ error) {
	if _, err := r.in.Peek(1); err != nil {
		return nil, line, false, err
	}

	data, _ := r.in.Peek(r.in.Buffered())
	n, line, ended := r.scanner.scanLine(data)
	_, err := r.in.Discard(n)
	return data[:n], line, ended, err
}

// CopyLine writes the rest of the current line to out, or else all of the next.
func (r *Reader) CopyLine(out io.Writer) (Line, error) {
	for {
		piece, line, ended, err := r.Next()
		if err == nil {
			_, err = out.Write(piece)
		}
		if err != nil || ended {
			return line, err
		}
	}
}
