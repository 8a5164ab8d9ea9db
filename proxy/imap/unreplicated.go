package imap

import (
	"bytes"
	"slices"
	"time"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// A change other than new mail waits for a synchronous replica in the client's writer. The pump notes the change before it relays
// the response. From then on the writer only gathers, and confirms all noted changes before it sends anything. So responses stay
// in order, and pipelined commands share a barrier: the writer is flushed when no such command follows, or when it is full.

// A long pipeline gets a barrier, and its responses so far, at these limits.
const maxOwed, maxOwedFor = 100, time.Second

// effect is what a command does to the selected mailbox.
type effect uint8

const (
	noEffect       effect = iota
	maySetSeen            // a FETCH, until a response shows changed flags
	changesSeen           // and maybe other flags
	changesMailbox        // in any other way
)

func changeOf(name mbox.Name) mbox.Stored {
	return mbox.Stored{Mailbox: name, Change: mbox.ChangeMailbox}
}

// userChange stands for the session's subscriptions and seen state.
func (s *session) userChange() mbox.Stored {
	return mbox.Stored{Mailbox: s.view.Inbox(), Change: mbox.ChangeUser}
}

// withSeenState adds what else changes with \Seen in a mailbox.
//
// Cyrus: a mailbox holds only its owner's seen state (mailbox.c, mailbox_internal_seen).
func (s *session) withSeenState(stored mbox.Stored) []mbox.Stored {
	if s.view.Owns(stored.Mailbox) {
		return []mbox.Stored{stored}
	}
	return []mbox.Stored{stored, s.userChange()}
}

// effectOf judges a command for the selected mailbox by its first line.
//
// Cyrus: RFC822, RFC822.TEXT, BODY[] and BINARY[] set \Seen (imapd.c, parse_fetch_args).
func (s *session) effectOf(c *command) effect {
	count := func(word string) int { return countFold(c.line[c.args:], word) }
	switch {
	case !c.verb.changes() || s.sel.examined:
		return noEffect
	case c.name == "STORE" || c.name == "UID STORE":
		if count(`\Seen`)+count(" FLAGS") > 0 { // the latter replaces all flags
			return changesSeen
		}
	case c.name == "FETCH" || c.name == "UID FETCH":
		if c.open || count("BODY[")+count("BINARY[")+count("RFC822.TEXT") > 0 || count("RFC822") > count("RFC822.") {
			return maySetSeen
		}
		return noEffect
	}
	return changesMailbox
}

func countFold(text []byte, word string) (n int) {
	for i, c := range text {
		if c|0x20 == word[0]|0x20 && imapwire.HasPrefixFold(text[i:], word) {
			n++
		}
	}
	return n
}

// noteChange is called by the pump before it handles a response to x. The first response about a message already reports the
// change, so it waits too. The messages of a FETCH never wait.
//
// Cyrus: a change is logged when the mailbox is unlocked, before any response (index.c, index_unlock). Changed flags are the first
// item of a FETCH response (index_fetchreply).
func (c *conn) noteChange(x *exchange, head []byte, first bool) {
	if x.effect == maySetSeen {
		if bytes.Contains(head[:min(len(head), len("* 4294967295 UIDFETCH (FLAGS "))], []byte("FETCH (FLAGS ")) {
			x.effect = changesSeen
		}
		return
	}

	reports := first && classify(head) == kindMailbox
	if classify(head) == kindTagged {
		st, _, _ := imapwire.ParseStatus(head)
		reports = st == imapwire.OK
	}
	if !reports || !c.s.cfg.Replication.Synchronous(c.server) {
		return
	}

	switch selected := changeOf(c.census.entry.Name); x.effect {
	case changesSeen:
		c.owe(c.s.withSeenState(selected)...)
	case changesMailbox:
		c.owe(selected)
	default:
		c.owe(x.changes...)
	}
}

// owe makes all further output wait until the replica has some changes.
func (c *conn) owe(changes ...mbox.Stored) {
	s := c.s
	s.out.Lock()
	defer s.out.Unlock()
	if s.owed == nil || len(s.owed[c]) >= maxOwed || time.Since(s.owedAt) > maxOwedFor {
		_ = s.out.flush() // what waits must begin with a whole response; the writer keeps its error
	}

	if s.owed == nil {
		s.owed, s.owedAt, s.out.gate = map[*conn][]mbox.Stored{}, time.Now(), s.confirmOwed
		s.owes.Store(true)
	}
	for _, change := range changes {
		if !slices.Contains(s.owed[c], change) {
			s.owed[c] = append(s.owed[c], change)
		}
	}
}

// confirmOwed is the gate of the client's writer, whose lock is held. After a failure, BYE replaces all that has waited.
func (s *session) confirmOwed() {
	owed := s.owed
	s.owed, s.out.gate = nil, nil
	s.owes.Store(false)

	for c, changes := range owed {
		if _, err := c.confirm(s.srv.ctx, changes); err != nil {
			s.log().Warn("session closed without a response to its command", "err", err)
			s.out.sendLast("* BYE [UNAVAILABLE] " + unreplicatedText + "\r\n")
			s.end("UNAVAILABLE", unreplicatedText)
			return
		}
	}
}

// sharesWait reports whether the responses to earlier changes may wait for this command too.
func (c *command) sharesWait() bool {
	return c.verb != nil && !c.open && (c.brief() || c.verb.changes())
}

// nextSharesWait is sharesWait for the relayed command after the one that is being answered.
func (c *conn) nextSharesWait() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.queue) > 1 && c.queue[1].shares
}
