package auth

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"murder/internal/textfile"
)

// recheck is how long a file is believed not to have changed.
const recheck = time.Second

// watched is a file that is read again when it changes. It looks at the file at most once a second, when
// it is asked something; a file that cannot be read or parsed leaves what is known as it was and is
// logged once. So does one that has become empty: that is what a full disk and a failed export leave.
type watched struct {
	path string
	what string // it holds, for messages
	log  *slog.Logger
	load func(text []byte, info os.FileInfo) error // text is decoded: see package textfile

	checked atomic.Int64 // unix nanoseconds of the last look
	failure atomic.Pointer[error]

	fingerprint atomic.Pointer[string]

	mu    sync.Mutex // held while reading
	seen  os.FileInfo
	known bool // something has been loaded
}

// Reload reads the file now. On error what is known stays as it was.
func (w *watched) Reload() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.read()
}

// Err returns why the earlier contents are in use, or nil.
func (w *watched) Err() error {
	go w.look() // for the next call: a node without logins would never look
	if err := w.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (w *watched) read() (err error) {
	defer func() {
		if w.known || !errors.Is(err, os.ErrNotExist) { // the file of app passwords is created on first use
			w.failure.Store(&err)
		}
	}()
	r, err := os.Open(w.path)
	if err != nil {
		w.seen = nil
		return fmt.Errorf("reading %s: %w", w.what, err)
	}
	defer r.Close()
	info, err := r.Stat()
	var text []byte
	if err == nil {
		w.seen = info
		text, err = textfile.From(r, w.path)
	}
	if empty := len(bytes.TrimSpace(text)) == 0; err == nil && empty && w.known {
		err = fmt.Errorf("%s is empty: keeping its previous contents; if this is intended, write a comment into it", w.path)
	} else if err == nil {
		err = w.load(text, info)
		w.known = w.known || err == nil && !empty
	}
	if err != nil {
		return fmt.Errorf("reading %s: %w", w.what, err)
	}
	w.fingerprint.Store(new(fingerprintOfText(text)))
	return nil
}

// look reads the file again if it has changed since the last look, which was a while ago.
func (w *watched) look() {
	now, last := time.Now().UnixNano(), w.checked.Load()
	if now-last < int64(recheck) || !w.checked.CompareAndSwap(last, now) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	info, err := os.Stat(w.path)
	switch {
	case err != nil && w.seen == nil:
		return // known to be gone
	case err == nil && w.seen != nil && os.SameFile(info, w.seen) && info.ModTime().Equal(w.seen.ModTime()) && info.Size() == w.seen.Size():
		return
	}
	if err := w.read(); err != nil {
		w.log.Error(w.what+" file reload failed; keeping the old contents", "file", w.path, "err", err)
		return
	}
	w.log.Info(w.what+" file reloaded", "file", w.path)
}

// mostComplaints bounds what is logged of one file.
const mostComplaints = 20

// complain logs what is wrong with single lines.
func (w *watched) complain(complaints []error) {
	for _, c := range complaints[:min(len(complaints), mostComplaints)] {
		w.log.Warn("a line of the "+w.what+" file has a problem", "err", c)
	}
	if more := len(complaints) - mostComplaints; more > 0 {
		w.log.Warn("more lines of the "+w.what+" file have problems", "file", w.path, "number", more)
	}
}
