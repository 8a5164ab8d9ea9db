package relay

import (
	"strings"
	"sync"
	"time"

	"murder/internal/csync"
)

const (
	// bulkSize is the size of a line that lists some hundred messages.
	bulkSize = 64 << 10
	// bulkTimeout is the default of Cyrus's sync_timeout. A first copy sends each folder in one command, however large it is
	// (sync_support.c, do_folders).
	bulkTimeout = 30 * time.Minute
	// fatalError begins the last line of a sync_server that exits (sync_server.c, fatal).
	fatalError = "* Fatal error"
	// serverExited stands for the reply of one that has sent none.
	serverExited = "sync_server closed the connection"
	// busyFor is how long after its last progress a backend counts as replicating.
	busyFor = 10 * time.Second
)

// dialogue follows the commands of a session. Cyrus sends one at a time.
type dialogue struct {
	mu                  sync.Mutex
	commands, responses csync.Scanner

	request  csync.Request // the latest
	complete csync.Request // the latest whose line has ended
	waiting  time.Time     // the last byte of a command or of its unfinished response; zero between commands
	progress time.Time     // when the replica last accepted a command that is no marker
	bulk     bool          // a large folder has been seen
	failure  *failure      // the last refused command, unless a retry has succeeded
	refusals int           // how many there have been
}

// failure is a command that the replica has not carried out.
type failure struct {
	csync.Request
	reply string
}

// sent takes bytes from the backend, and returns the commands that they complete.
func (d *dialogue) sent(data []byte, now time.Time) (requests []csync.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waiting = now
	for _, line := range d.commands.Scan(data) {
		d.begin(line)
		d.complete = d.request
		requests = append(requests, d.request)
	}
	if line, ok := d.commands.Unfinished(); ok {
		d.begin(line)
	}
	return requests
}

func (d *dialogue) begin(line csync.Line) {
	r := line.Request()
	// An upload serves the mailbox or user that was last named. With sync_cache_db_path, RESERVE can be the first to name one.
	if uploads(r) && (r.Mailbox == "" || carriesMail(d.complete)) {
		r.Mailbox, r.User = d.complete.Mailbox, d.complete.User
	}
	d.request = r
	d.bulk = d.bulk || line.Size > bulkSize
}

// received takes bytes from the replica, and returns the command that they confirm or refuse, if any.
func (d *dialogue) received(data []byte, now time.Time) (accepted, refused csync.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.waiting.IsZero() {
		return accepted, refused
	}

	d.waiting = now
	for _, line := range d.responses.Scan(data) {
		d.bulk = d.bulk || line.Size > bulkSize
		switch verb := line.Verb(); {
		case verb == "OK":
			accepted = d.request
			d.succeed(now)
		case verb == "NO", verb == "BAD", strings.HasPrefix(line.Head, fatalError):
			refused = d.request
			d.fail(line.Head)
			return accepted, refused // any further lines respond to the text of a message
		}
	}
	return accepted, refused
}

// current returns the latest command, and how many the replica has refused.
func (d *dialogue) current() (r csync.Request, refusals int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.request, d.refusals
}

// answered ends a command to which the relay itself responds.
func (d *dialogue) answered() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waiting = time.Time{}
}

// extend restarts the wait for a response.
func (d *dialogue) extend(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.waiting.IsZero() {
		d.waiting = now
	}
}

func (d *dialogue) succeed(now time.Time) {
	d.waiting = time.Time{}
	if carriesMail(d.request) {
		d.progress = now
	}
	if d.failure != nil && d.failure.repairedBy(d.request) {
		d.failure = nil
	}
}

func (d *dialogue) fail(reply string) {
	d.waiting = time.Time{}
	// Older replicas refuse CAPABILITIES, and a missing mailbox is an ordinary result of a lookup.
	absent := strings.HasPrefix(d.request.Kind, "GET ") && strings.Contains(reply, "IMAP_MAILBOX_NONEXISTENT")
	if d.request.Kind != "APPLY CAPABILITIES" && !absent {
		d.failure = &failure{d.request, reply}
		d.refusals++
	}
}

func (f *failure) repairedBy(r csync.Request) bool {
	return f.Kind == r.Kind && f.Mailbox == r.Mailbox && f.User == r.User
}

// isMalformed reports whether sync_server could not parse the command, which includes writing its files.
func (f *failure) isMalformed() bool { return f != nil && strings.HasPrefix(f.reply, "BAD") }

func uploads(r csync.Request) bool { return r.Kind == "APPLY MESSAGE" || r.Kind == "APPLY RESERVE" }

func carriesMail(r csync.Request) bool {
	return r.User != MarkerUser && !isBarrier(r) && (r.Mailbox != "" || r.User != "")
}

// refused returns why sync_client has given up, or nil if the cause is on the backend.
func (d *dialogue) refused() *failure {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failure
}

// interrupted returns the command during which the replica has closed the connection, or nil.
func (d *dialogue) interrupted() *failure {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failure != nil && strings.HasPrefix(d.failure.reply, fatalError) {
		return d.failure
	}
	if d.waiting.IsZero() || !carriesMail(d.request) {
		return nil
	}
	return &failure{d.request, serverExited}
}

// silence returns for how long the replica has owed a response, and whether that exceeds the session's limit.
func (d *dialogue) silence(now time.Time, timeout time.Duration) (silent time.Duration, overdue bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.waiting.IsZero() {
		return 0, false
	}
	if d.bulk {
		timeout = max(timeout, bulkTimeout)
	}
	silent = now.Sub(d.waiting)
	return silent, silent > timeout
}

func (d *dialogue) idle() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.waiting.IsZero()
}

// busy reports whether mail is being replicated. A small command that takes long is no progress.
func (d *dialogue) busy(now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	working := !d.waiting.IsZero() && carriesMail(d.request) && (d.bulk || now.Sub(d.waiting) < busyFor)
	return working || now.Sub(d.progress) < busyFor
}
