package imap

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"murder/internal/mbox"
)

// A client that does not read makes the pump wait, and then Cyrus. That must not last while Cyrus holds a lock, for which deliveries,
// other sessions and replication wait.
//
// Cyrus: it writes the updates of the selected mailbox while that is locked (index.c, index_check). It writes the responses to
// SELECT, FETCH, STORE and EXPUNGE after unlocking it (index_select, index_fetch, index_store; imapd.c, cmd_expunge).

const (
	// maxLockedWait is how long updates may wait for a client. It is well below the limit of a barrier.
	maxLockedWait = 5 * time.Second
	// stuckAfter tells a write that waits from one that is only in progress.
	stuckAfter = time.Second
)

var errSlowClient = errors.New("the client reads mailbox updates too slowly, which keeps the mailbox locked")

// backpressure is what a writer knows about its waits.
type backpressure struct {
	updates atomic.Bool   // the pump is relaying what Cyrus writes under a lock
	since   atomic.Int64  // when the present wait began, in Unix nanoseconds, or 0
	waited  time.Duration // by updates, less the time between their writes
	wrote   time.Time     // when the last of those ended
}

// respondsUnlocked takes a command's name, with or without its arguments.
func respondsUnlocked(command string) bool {
	verb, _, _ := strings.Cut(strings.TrimPrefix(command, "UID "), " ")
	return verb == "FETCH" || verb == "STORE" || verb == "EXPUNGE"
}

func (x *exchange) mayLock() bool { return x == nil || !x.unlocked && x.opens == nil }

// noteUpdates is called by the pump before it handles a line. An untagged OK may be among the updates (index.c, index_checkflags).
func (c *conn) noteUpdates(head []byte, k kind, x *exchange) {
	if k != kindOther || !bytes.HasPrefix(head, []byte("* OK ")) {
		c.s.out.updates.Store(k == kindMailbox && x.mayLock())
	}
}

// timed runs a write with its deadline. The waits of updates add up, because a client can also read just a little at a time.
func (w *writer) timed(write func() error) error {
	now, updates := time.Now(), w.updates.Load()
	w.since.Store(now.UnixNano())
	defer w.since.Store(0)

	if !updates {
		if now.Sub(w.armed) > time.Second { // once a second is often enough
			w.armed = now
			w.conn.SetWriteDeadline(now.Add(w.stall))
		}
		return write()
	}

	w.armed, w.waited = time.Time{}, max(0, w.waited-now.Sub(w.wrote))
	w.conn.SetWriteDeadline(now.Add(min(w.stall, maxLockedWait-w.waited)))
	err := write()
	w.wrote = time.Now()
	w.waited += w.wrote.Sub(now)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errors.Join(errSlowClient, err)
	}
	return err
}

// passGate counts as a wait only among updates. Cyrus may then hold the lock that the awaited replication needs.
func (w *writer) passGate() {
	if w.updates.Load() {
		w.since.Store(time.Now().UnixNano())
		defer w.since.Store(0)
	}
	w.gate()
}

// CloseBlocking closes the sessions that may hold a lock on some mailboxes, and returns their number. It covers the waits that
// maxLockedWait does not: for a replica, or for an earlier response in a pipeline. It spares a session that only downloads.
func (s *Server) CloseBlocking(locked func(mbox.Name) bool) (closed int) {
	s.mu.Lock()
	var stuck []*session
	for _, ss := range s.sessions {
		if since := ss.out.since.Load(); since != 0 && time.Since(time.Unix(0, since)) >= stuckAfter {
			stuck = append(stuck, ss)
		}
	}
	s.mu.Unlock()

	for _, ss := range stuck {
		if sel := ss.selection(); sel.at != nil && locked(sel.name) && ss.alive() && sel.at.mayLock() {
			ss.breakOff("it may hold a lock for which replication waits")
			closed++
		}
	}
	return closed
}

func (c *conn) mayLock() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.queue, (*exchange).mayLock)
}
