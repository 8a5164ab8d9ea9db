package csync

import (
	"bufio"
	"bytes"
	"errors"
)

// OmitMailboxes makes Read skip the response lines about some mailboxes, as if the replica did not have those. Call it between
// two responses. Cyrus: sync_support.c, sync_prepare_dlists, begins each such line with the unique ID and the name.
func (r *Replica) OmitMailboxes(omit func(name, uniqueID string) bool) {
	r.in = bufio.NewReader(&lineFilter{in: r.in, omit: func(l Line) bool {
		m := l.Request()
		return m.Kind == "* MAILBOX" && m.Mailbox != "" && m.UniqueID != "" && omit(m.Mailbox, m.UniqueID)
	}})
}

// lineFilter omits whole lines with their literals. It holds a line back only until its head is complete.
type lineFilter struct {
	in   *bufio.Reader
	omit func(Line) bool

	scanner           Scanner
	held, ready       bytes.Buffer
	decided, omitting bool // about the current line
}

func (f *lineFilter) Read(p []byte) (int, error) {
	for f.ready.Len() == 0 {
		data, err := f.in.ReadSlice('\n')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return 0, err
		}
		f.add(data)
	}

	// Lines that have arrived together are passed on together.
	buffered, _ := f.in.Peek(f.in.Buffered())
	for line := range bytes.Lines(buffered) {
		f.add(line)
	}
	_, _ = f.in.Discard(len(buffered))
	return f.ready.Read(p)
}

// add takes bytes of a single line.
func (f *lineFilter) add(data []byte) {
	f.held.Write(data)
	ended := f.scanner.Scan(data)
	line, unfinished := f.scanner.Unfinished()
	if !unfinished {
		line = ended[0]
	}
	if unfinished && len(line.Head) < maxHead {
		return
	}

	if !f.decided {
		f.omitting = f.omit(line)
	}
	if !f.omitting {
		f.ready.Write(f.held.Bytes())
	}
	f.held.Reset()
	f.decided = unfinished
}
