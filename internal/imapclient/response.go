package imapclient

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"slices"
	"strconv"

	"murder/internal/imapwire"
)

const (
	headSize = 64
	// tailSize is how much of the end of a line is kept to find an announcement there.
	tailSize = 512
)

// Response is one untagged response, read from the connection on demand. It has no size limit, and is valid only until
// the handler returns.
type Response struct {
	s      *stream
	head   string
	status bool // a status response, which has no literals

	tail    []byte // of the current line
	left    int64  // of the current literal
	literal bool   // the last Read ended with an announcement
	err     error  // io.EOF at the end
}

// Head returns the first 64 bytes of the response, or its first line if that is shorter. It does not consume them.
func (r *Response) Head() string { return r.head }

// Read returns the response as the server sent it, from "* " to the final line end, with literals in place.
func (r *Response) Read(p []byte) (int, error) {
	if r.err != nil || len(p) == 0 {
		return 0, r.err
	}
	in := r.s.conn.In
	if len(in.Buffered()) == 0 {
		r.s.extendDeadline()
		if err := in.Fill(); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			r.err = protocolError(err)
			return 0, r.err
		}
	}
	data := in.Buffered()
	data = data[:min(len(data), len(p))]
	r.literal = false
	if r.left > 0 {
		data = data[:min(int64(len(data)), r.left)]
		r.left -= int64(len(data))
	} else {
		if i := bytes.IndexByte(data, '\n'); i >= 0 {
			data = data[:i+1]
		}
		r.scan(data)
	}
	n := copy(p, data)
	in.Consume(n)
	return n, nil
}

// scan takes the next piece of a line. At the end of the line it finds out whether a literal follows.
func (r *Response) scan(text []byte) {
	r.tail = append(r.tail, text[max(0, len(text)-tailSize):]...)
	r.tail = slices.Delete(r.tail, 0, max(0, len(r.tail)-tailSize))
	line, ended := bytes.CutSuffix(r.tail, []byte("\n"))
	if !ended {
		return
	}
	size, ok, err := announced(bytes.TrimSuffix(line, []byte("\r")))
	switch r.tail = r.tail[:0]; {
	case r.status || !ok:
		r.err = io.EOF
	case err != nil:
		r.err = protocolError(err)
	default:
		r.left, r.literal = size, true
	}
}

// dlistFile announces a file in a replication response. Cyrus: dlist.c, printfile, writes "%{partition guid size}".
var dlistFile = regexp.MustCompile(`%\{[^{}]+ [0-9a-fA-F]+ ([0-9]+)\}$`)

// announced returns the size of the literal or file that follows a line.
func announced(line []byte) (size int64, ok bool, err error) {
	if lit, ok, err := imapwire.TrailingLiteral(line); ok || !bytes.HasSuffix(line, []byte("}")) {
		return lit.Size, ok, err
	}
	m := dlistFile.FindSubmatch(line)
	if m == nil {
		return 0, false, nil
	}
	size, err = strconv.ParseInt(string(m[1]), 10, 64)
	return size, true, err
}

// Next skips the rest of the current literal and returns the text up to the next one, with its announcement and without
// the line end. body reads that literal, and body.N is its size. At the end of the response body is nil. Text of more than
// limit bytes is imapwire.ErrLineTooLong.
func (r *Response) Next(limit int) (text []byte, body *io.LimitedReader, err error) {
	if _, err := io.CopyN(io.Discard, r, r.left); err != nil {
		return nil, nil, err
	}
	for r.literal = false; !r.literal && r.err == nil; {
		text = slices.Grow(text, 512)
		n, _ := r.Read(text[len(text):cap(text)]) // the error is in r.err
		if text = text[:len(text)+n]; len(text)-len("\r\n") > limit {
			return nil, nil, imapwire.ErrLineTooLong
		}
	}
	text = bytes.TrimRight(text, "\r\n")
	switch {
	case r.literal:
		return text, &io.LimitedReader{R: r, N: r.left}, nil
	case errors.Is(r.err, io.EOF):
		return text, nil, nil
	}
	return nil, nil, r.err
}
