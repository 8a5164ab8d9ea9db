// Package paircases is one table of what the relay, the monitor and a switchover conclude from a mailbox on a backend and its
// replica. Each of them runs it against scripted servers, which also fixes the number of round trips.
package paircases

import (
	"fmt"
	"testing"

	"murder/internal/cyrusadmin"
	"murder/internal/imapclient/imaptest"
	"murder/internal/mbox"
)

// Mailbox is the name that all cases compare.
const Mailbox mbox.Name = "user.kim"

// Result is the outcome of a comparison that reads a second time only if the first reading differs.
type Result string

const (
	Current  Result = "current at once"
	CaughtUp Result = "current at the second reading"
	Differs  Result = "different"
)

// Case is two readings, with a wait for replication between them.
type Case struct {
	first, second reading
	// The results for a delivery, for the protection of a pair, and for a switchover.
	HasMail, HasChanges, Equal Result
}

type reading struct{ backend, replica state }

type state struct {
	id                                            string
	validity, lastUID, modSeq, crc, annotationCRC int
	acl                                           string
}

// at has a checksum that follows from the modseq, as on servers with the same history.
func at(lastUID, modSeq int) state {
	return state{id: "a", validity: 2, lastUID: lastUID, modSeq: modSeq, crc: 100 + modSeq, annotationCRC: 1, acl: "kim"}
}

func (s state) withID(id string) state        { s.id = id; return s }
func (s state) withValidity(n int) state      { s.validity = n; return s }
func (s state) withCRC(n int) state           { s.crc = n; return s }
func (s state) withAnnotationCRC(n int) state { s.annotationCRC = n; return s }
func (s state) withACL(acl string) state      { s.acl = acl; return s }

var (
	none   state
	base   = at(5, 9)
	older  = at(4, 8)
	newer  = at(6, 10)
	forked = base.withCRC(7)
	// Later mailboxes of the same name. Cyrus 3.2 can reuse the unique ID.
	successor = at(1, 2).withID("b").withValidity(3)
	rebuilt   = at(1, 2).withValidity(3)
)

// stays is a case in which nothing changes during the wait.
func stays(backend, replica state, hasMail, hasChanges, equal Result) Case {
	return Case{reading{backend, replica}, reading{backend, replica}, hasMail, hasChanges, equal}
}

// All are the cases, by name.
var All = map[string]Case{
	"equal":                          stays(base, base, Current, Current, Current),
	"on neither server":              stays(none, none, Current, Current, Current),
	"an unknown checksum":            stays(base, base.withCRC(0), Current, Current, Current),
	"another ACL":                    stays(base, base.withACL("lee"), Current, Current, Differs),
	"other annotations":              stays(base, base.withAnnotationCRC(2), Current, Current, Differs),
	"only on the replica":            stays(none, base, Current, Current, Differs),
	"the replica has a later modseq": stays(base, at(5, 10).withCRC(base.crc), Current, Current, Differs),
	"the replica had more mail":      stays(base, newer.withCRC(base.crc), Current, Current, Differs),
	"more UIDs and a lower modseq":   stays(base, at(6, 8).withCRC(base.crc), Current, Current, Differs),
	"only the modseq is behind":      stays(base, at(5, 8).withCRC(base.crc), Current, Differs, Differs),
	"an empty mailbox is missing":    stays(at(0, 1), none, Current, Differs, Differs),
	"another UIDVALIDITY":            stays(base, base.withValidity(1), Current, Differs, Differs),
	"a flag is missing":              stays(base, at(5, 8), Differs, Differs, Differs),
	"a message is missing":           stays(base, older, Differs, Differs, Differs),
	"an expunged message is missing": stays(base, older.withCRC(base.crc), Differs, Differs, Differs),
	"the mailbox is missing":         stays(base, none, Differs, Differs, Differs),
	"a namesake":                     stays(base, base.withID("b"), Differs, Differs, Differs),
	"UIDs were used again":           stays(base, forked, Differs, Differs, Differs),
	"the replica has more mail":      stays(base, newer, Differs, Differs, Differs),

	"a message arrives":              {reading{base, older}, reading{base, base}, CaughtUp, CaughtUp, CaughtUp},
	"the mailbox arrives":            {reading{base, none}, reading{base, base}, CaughtUp, CaughtUp, CaughtUp},
	"the replica was read later":     {reading{base, newer}, reading{newer, newer}, CaughtUp, CaughtUp, CaughtUp},
	"deleted on both":                {reading{base, older}, reading{none, none}, CaughtUp, CaughtUp, CaughtUp},
	"replaced on both":               {reading{base, older}, reading{successor, successor}, CaughtUp, CaughtUp, CaughtUp},
	"steady writes":                  {reading{base, older}, reading{newer, base}, CaughtUp, CaughtUp, Differs},
	"deleted on the backend":         {reading{base, older}, reading{none, older}, CaughtUp, CaughtUp, Differs},
	"a fork under writes":            {reading{base, forked}, reading{newer, forked}, CaughtUp, CaughtUp, Differs},
	"flags stay behind under writes": {reading{base, at(5, 8)}, reading{newer, at(5, 8)}, CaughtUp, Differs, Differs},
	"replaced on the backend":        {reading{base, older}, reading{successor, older}, CaughtUp, Differs, Differs},
	"rebuilt on both":                {reading{base, older}, reading{rebuilt, rebuilt}, Differs, CaughtUp, CaughtUp},
	"only some mail arrives":         {reading{newer, older}, reading{newer, base}, Differs, Differs, Differs},
	"the replica stays far ahead":    {reading{older, newer}, reading{base, newer}, Differs, Differs, Differs},
}

// Connect returns clients of two servers that fail the test unless each is read exactly as often as want implies.
func (c Case) Connect(t *testing.T, want Result) (backend, replica *cyrusadmin.Client) {
	if want == Current {
		return serve(t, c.first.backend), serve(t, c.first.replica)
	}
	return serve(t, c.first.backend, c.second.backend), serve(t, c.first.replica, c.second.replica)
}

func serve(t *testing.T, states ...state) *cyrusadmin.Client {
	var script []string
	for _, s := range states {
		script = append(script, fmt.Sprintf("TAG SYNCGET MAILBOXES (%q)\r\n", Mailbox), s.response()+"TAG OK success\r\n")
	}
	return cyrusadmin.New(imaptest.Connect(t, script...), mbox.Namespace{Dot: true})
}

func (s state) response() string {
	if s == none {
		return ""
	}
	return fmt.Sprintf("* MAILBOX %%(UNIQUEID %s MBOXNAME %s ACL %s UIDVALIDITY %d LAST_UID %d HIGHESTMODSEQ %d SYNC_CRC %d SYNC_CRC_ANNOT %d)\r\n",
		s.id, Mailbox, s.acl, s.validity, s.lastUID, s.modSeq, s.crc, s.annotationCRC)
}

// ResultOf names the outcome of a comparison.
func ResultOf(waited, differs bool) Result {
	switch {
	case differs:
		return Differs
	case waited:
		return CaughtUp
	}
	return Current
}
