package imap

import (
	"sync"

	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// maxTenures limits the cache to about 30 MB. Losing it costs only longer responses.
const maxTenures = 200_000

// tenure is a mailbox's time on one server, as far as this frontend has seen it.
type tenure struct{ first, second uint64 } // the earliest two values of HIGHESTMODSEQ; second may be 0

// covers reports whether a client has got its mod-sequence from the present server.
//
// After a failover or a restore, the old server may have issued values above the first one too. Cyrus: with conversations, a
// user's folders share one counter, and a folder can be far behind it (mboxname.c, mboxname_domodseq).
func (t tenure) covers(since uint64, now mailboxState) bool {
	if now.uidNext <= cyrussync.UIDGap { // it has never lost changes
		return since >= t.first
	}
	return since == now.modseq || t.second != 0 && t.second <= since && since < now.modseq
}

// tenureKey changes with each change of server.
type tenureKey struct {
	name     mbox.Name
	server   mbox.Server
	index    uint64 // of the map's record
	validity uint32
	era      uint32 // a restore shows only in UIDNEXT
}

type tenures struct {
	mu   sync.Mutex
	seen map[tenureKey]tenure
}

// note records the state that a server has reported for a mailbox.
func (ts *tenures) note(e mbox.Entry, server mbox.Server, now mailboxState) tenure {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.seen == nil || len(ts.seen) >= maxTenures {
		ts.seen = map[tenureKey]tenure{}
	}

	key := tenureKey{e.Name, server, e.Index, now.validity, now.uidNext / (cyrussync.UIDGap / 10)}
	t, known := ts.seen[key]
	if !known {
		t.first = now.modseq
	} else if t.second == 0 && now.modseq > t.first {
		t.second = now.modseq
	}
	ts.seen[key] = t
	return t
}
