// Package mailexport writes an account as ordinary files. A source (Live or Saved) produces items, and a Writer stores them.
// Send and Receive carry them from a node to murderctl. Memory grows with the number of folders, and with nothing else.
package mailexport

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"murder/internal/mbox"
)

// Kind says what an Item is.
type Kind string

// An export starts with Begin, and is complete only after End.
const (
	Begin      Kind = "begin"
	Folder     Kind = "folder"     // of mail, so that an empty one exists too
	Message    Kind = "message"    // also an event, a contact, or a script in #sieve
	Script     Kind = "script"     // of Cyrus before 3.6
	Unreadable Kind = "unreadable" // the export continues
	Failure    Kind = "failure"    // the export ends
	End        Kind = "end"
)

// Item is one part of an export.
type Item struct {
	Kind   Kind      `json:"kind"`
	Folder mbox.Name `json:"folder,omitempty"` // for Begin, the user's inbox or the topmost folder
	Type   string    `json:"type,omitempty"`   // of a folder that does not hold mail, as in cyrusadmin.Folder
	UID    uint32    `json:"uid,omitempty"`
	Flags  []string  `json:"flags,omitempty"`
	Date   time.Time `json:"date,omitzero"`   // of the arrival; for Begin, of the backup
	Size   int64     `json:"size,omitempty"`  // of the body
	Total  int       `json:"total,omitempty"` // for Begin, the number of messages
	Text   string    `json:"text,omitempty"`  // a script's name, a warning, or what is wrong
}

// Sink takes the items of an export in order. body is nil for those without one.
type Sink func(it Item, body io.Reader) error

// maxItem is above the length of a message's 128 keywords.
const maxItem = 1 << 20

// Send writes each item as a line of JSON, followed by its body.
func Send(w io.Writer) Sink {
	lines := json.NewEncoder(w)
	return func(it Item, body io.Reader) error {
		if err := lines.Encode(it); err != nil || it.Size == 0 {
			return err
		}
		_, err := io.CopyN(w, body, it.Size)
		return err
	}
}

// Receive passes on what Send has written, up to End.
func Receive(r io.Reader, put Sink) error {
	in := bufio.NewReaderSize(r, maxItem)
	for {
		var it Item
		line, err := in.ReadSlice('\n')
		if err == nil {
			err = json.Unmarshal(line, &it)
		}
		if err != nil {
			return fmt.Errorf("the response was interrupted: %w", err)
		}
		if it.Kind == Failure {
			return errors.New(it.Text)
		}

		body := &io.LimitedReader{R: in, N: it.Size}
		if err := put(it, body); err != nil || it.Kind == End {
			return err
		}
		if body.N > 0 {
			return fmt.Errorf("the response was interrupted: %w", io.ErrUnexpectedEOF)
		}
	}
}
