package backend

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"murder/internal/mbox"
)

// SpoolErrorsFresh is how long a storage error counts without another one. It spans two routine logins.
const SpoolErrorsFresh = 2 * time.Minute

// SpoolErrors are a backend's storage errors since it last stored a message. They prove nothing about its spool: one
// corrupt mailbox causes the same replies.
type SpoolErrors struct {
	Reply        string // the latest, "" if there is none
	SeveralUsers bool
	// At is the time of the latest error. A stored message does not reset it, because that may be on another partition.
	At time.Time
}

type spoolErrors struct {
	mu sync.Mutex
	SpoolErrors
	user mbox.UserID // of the latest error that has one
}

// IsSpoolError reports whether a backend's temporary refusal says that it could not read or write a file.
//
// Cyrus: imap_err.et, IMAP_IOERROR and IMAP_NOSPACE; lmtpengine.c, savemsg. An exceeded quota has another text.
func IsSpoolError(reply string) bool {
	return strings.Contains(reply, "System I/O error") || strings.Contains(reply, "storage has been exceeded") ||
		strings.Contains(reply, "temporary file")
}

// CannotOpen is IsSpoolError, or a refusal because of a corrupt index.
//
// Cyrus: imap_err.et, IMAP_MAILBOX_BADFORMAT and IMAP_MAILBOX_CHECKSUM.
func CannotOpen(reply string) bool {
	return IsSpoolError(reply) || strings.Contains(reply, "invalid format") || strings.Contains(reply, "corruption detected")
}

// SpoolFailed records a reply for which IsSpoolError holds. user is empty if the reply should only cause a test.
// The reply is empty too for any other suspicion.
func (s *Set) SpoolFailed(name mbox.Server, user mbox.UserID, reply string) {
	_, srv := s.use(name)
	srv.spool.add(user, reply)
}

func (e *spoolErrors) add(user mbox.UserID, reply string) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if time.Since(e.At) >= SpoolErrorsFresh {
		e.Reply, e.SeveralUsers, e.user = "", false, ""
	}
	if user != "" {
		e.SeveralUsers = e.SeveralUsers || e.user != "" && e.user != user
		e.user = user
	}
	e.Reply, e.At = fmt.Sprintf("%.200s", cmp.Or(reply, e.Reply)), time.Now()
}

// Stored records that the backend has stored a message.
func (c *Conn) Stored() {
	e := &c.srv.spool
	e.mu.Lock()
	defer e.mu.Unlock()
	e.Reply, e.SeveralUsers, e.user = "", false, ""
}

// SpoolErrors returns a backend's recent storage errors.
func (s *Set) SpoolErrors(name mbox.Server) SpoolErrors {
	s.mu.RLock()
	srv := s.servers[name]
	s.mu.RUnlock()
	if srv == nil {
		return SpoolErrors{}
	}

	srv.spool.mu.Lock()
	defer srv.spool.mu.Unlock()
	if time.Since(srv.spool.At) >= SpoolErrorsFresh {
		return SpoolErrors{}
	}
	return srv.spool.SpoolErrors
}
