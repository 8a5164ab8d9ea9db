package imap

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/internal/imapwire"
)

const (
	// snapshotSize is how many of the newest messages a snapshot identifies. It takes 8 bytes for each.
	snapshotSize = 256
	// snapshotAfter is how long a snapshot stays stale, so that short sessions never pay for one.
	snapshotAfter = 2 * time.Second
	// snapshotRetry is the delay if a command is outstanding then.
	snapshotRetry = 100 * time.Millisecond
)

// snapshot is what the client knows of its selected mailbox: enough to tell, on another connection, whether its sequence
// numbers still hold and what has changed. It is guarded by the lock of its conn.
type snapshot struct {
	mailboxState
	newest []messageID // the last of the count messages, unless stale
	timer  *time.Timer // calls the driver to renew it
	count  uint32      // messages that the client has been told of
	// removals counts the reports of expunges, which renumber the messages.
	removals uint32
	stale    bool
	// incomplete: the backend could not identify a message, and will not before it has reported the expunge.
	incomplete bool
	// unfit, if set, is why no snapshot can save this session.
	unfit closeReason
}

// mailboxState is what SELECT reports of a mailbox.
type mailboxState struct {
	modseq   uint64
	validity uint32
	uidNext  uint32 // raised by snapshots: no message below it can be new to the client
	id       uint32 // hash of MAILBOXID
}

// messageID identifies a message.
type messageID struct{ uid, email uint32 }

// note reads a response code of SELECT from the start of an untagged OK.
func (m *mailboxState) note(head []byte) {
	rest, ok := bytes.CutPrefix(head, []byte("* OK ["))
	if !ok {
		return
	}
	code, _, _ := bytes.Cut(rest, []byte("]"))
	name, value := imapwire.CutWord(code)
	switch string(name) {
	case "UIDVALIDITY":
		m.validity = uint32(number(string(value)))
	case "UIDNEXT":
		m.uidNext = uint32(number(string(value)))
	case "HIGHESTMODSEQ":
		m.modseq = uint64(number(string(value)))
	case "MAILBOXID":
		m.id = crc32.ChecksumIEEE(value)
	}
}

// canResume reports whether the backend has what snapshots and resuming need.
func (c *conn) canResume() bool {
	return c.caps.Has("OBJECTID") && c.caps.Has("CONDSTORE") && c.caps.Has("ESEARCH")
}

// startSnapshot is called when a mailbox has been selected; c.mu is held.
func (c *conn) startSnapshot(state mailboxState) {
	c.snap.stopTimer()
	c.snap = snapshot{mailboxState: state, count: uint32(c.census.messages), stale: c.census.messages != 0}
	if c.s.cfg.ResumeFor == 0 {
		c.snap.unfit = reasonOff
	} else if state.validity == 0 || state.modseq == 0 || !c.canResume() {
		c.snap.unfit = reasonUnsupported
	}
}

// viewChanged is called by the pump before it relays a response that adds or removes messages.
func (c *conn) viewChanged(removed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.viewChangedLocked(removed)
}

func (c *conn) viewChangedLocked(removed bool) {
	c.snap.count, c.snap.stale = uint32(max(c.census.messages, 0)), true
	if removed {
		c.snap.removals++
		c.snap.incomplete = false
	}
	c.scheduleSnapshot(snapshotAfter)
}

// forbidResume notes that the connection has state that another one would lack.
func (c *conn) forbidResume(why closeReason) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.snap.unfit == reasonNone {
		c.snap.unfit, c.snap.newest = why, nil
	}
}

func (sn *snapshot) wanted() bool { return sn.stale && !sn.incomplete && sn.unfit == reasonNone }

// scheduleSnapshot has the driver called after a delay if the snapshot needs renewal; c.mu is held.
func (c *conn) scheduleSnapshot(delay time.Duration) {
	if c.snap.timer == nil && c.selected && c.snap.wanted() {
		c.snap.timer = time.AfterFunc(delay, c.s.nudge)
	}
}

func (sn *snapshot) stopTimer() {
	if sn.timer != nil {
		sn.timer.Stop()
		sn.timer = nil
	}
}

// renewSnapshot replaces a stale snapshot, or postpones that while a command is outstanding. It is the driver's.
//
// Cyrus: FETCH by number sends no EXPUNGE, and includes expunged messages that the client has not been told of until they
// are purged (index.c: index_fetch, index_fetchreply).
func (c *conn) renewSnapshot() {
	c.mu.Lock()
	c.snap.stopTimer()
	before, busy := c.snap, len(c.queue) > 0
	if busy {
		c.scheduleSnapshot(snapshotRetry)
	}
	c.mu.Unlock()
	if busy || !before.wanted() {
		return
	}
	var newest []messageID
	var extra unannounced
	last := before.count - min(before.count, snapshotSize)
	x := &exchange{all: true, stall: c.s.cfg.Limits.BackendReply, take: func(line []byte) bool {
		f, ok := parseFetch(line)
		if !ok {
			return imapwire.IsStatusLine(line) && !isPermanentFlags(line)
		}
		if f.identified && f.seq == last+1 {
			newest, last = append(newest[max(len(newest)+1-snapshotSize, 0):], f.messageID), f.seq
		}
		if int(f.seq) > c.census.messages {
			extra.last, extra.flags = max(extra.last, int(f.seq)), append(extra.flags, f.news...)
		} else if f.news != "" {
			c.s.writeRaw([]byte(f.news)) // Cyrus reports each change of flags only once
		}
		return true
	}}
	// The pump stores it, so that a loss right after the response finds it current; c.mu is held.
	store := func() {
		if sn := &c.snap; sn.removals == before.removals && last == sn.count {
			sn.stopTimer()
			sn.stale, sn.newest = false, slices.Clone(newest)
			if len(newest) > 0 {
				sn.uidNext = max(sn.uidNext, newest[len(newest)-1].uid+1)
			}
		}
	}
	x.finish = func(st imapwire.Status) {
		if x.err != nil { // the connection is lost, and c.mu is not held
			return
		}
		if extra.count(c); st == imapwire.OK {
			store()
		}
	}
	empty := before.count == 0 && (before.removals == 0 || c.enabled&qresync == 0) // after VANISHED the count is not certain
	if !empty && c.run(x, "FETCH "+strconv.Itoa(int(last+1))+":* (UID EMAILID)") != nil {
		return
	}
	if len(extra.report) > 0 {
		c.s.writeRaw(extra.report)
		c.s.flush()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if before.count == 0 {
		store()
	} else if c.snap.stale && c.snap.count == before.count && c.snap.removals == before.removals { // else the timer is running again
		c.snap.incomplete = true
	}
}

// unannounced is the messages that a snapshot finds beyond our count.
//
// Cyrus: after a STATUS of the selected mailbox it can have messages for which it sent no EXISTS (index_status). If it has
// reported one of those as VANISHED, our count is below the client's. One EXISTS makes all three agree. It must wait for the
// last message, because a lower number could reduce the client's count.
type unannounced struct {
	last   int
	flags  []byte // their FETCH responses, which must follow EXISTS
	report []byte // for the client
}

// count adds the messages to the connection's count at the end of the response; c.mu is held.
func (u *unannounced) count(c *conn) {
	if u.last > c.census.messages {
		c.census.messages = u.last
		c.viewChangedLocked(false)
		u.report = fmt.Appendf(nil, "* %d EXISTS\r\n", u.last)
	}
	u.report = append(u.report, u.flags...)
}

// run is do for a command of our own.
func (c *conn) run(x *exchange, command string) error {
	x.unlocked = respondsUnlocked(command)
	return c.do(x, func(tag string) []byte { return []byte(tag + " " + command + "\r\n") })
}

func isPermanentFlags(line []byte) bool { return imapwire.HasPrefixFold(line, "* OK [PERMANENTFLAGS") }

// fetched is a FETCH response to a command of our own.
type fetched struct {
	seq uint32
	messageID
	identified bool
	news       string // the response without EMAILID, if it has flags
}

func parseFetch(line []byte) (f fetched, ok bool) {
	seq, rest := imapwire.CutWord(bytes.TrimPrefix(line, []byte("* ")))
	word, rest := imapwire.CutWord(rest)
	if f.seq = uint32(number(string(seq))); f.seq == 0 || !strings.EqualFold(string(word), "FETCH") {
		return f, false
	}
	p := imapwire.Parser{Data: rest}
	items, err := p.List()
	if err != nil || len(items)%2 != 0 {
		return f, false
	}
	var others []string
	flags := false
	for item := range slices.Chunk(items, 2) {
		switch strings.ToUpper(item[0]) {
		case "EMAILID":
			f.email, f.identified = crc32.ChecksumIEEE([]byte(item[1])), true
			continue
		case "UID":
			f.uid = uint32(number(item[1]))
		case "FLAGS":
			flags = true
		}
		others = append(others, item...)
	}
	if f.identified = f.identified && f.uid != 0; flags {
		f.news = "* " + string(seq) + " FETCH (" + strings.Join(others, " ") + ")\r\n"
	}
	return f, true
}

// olderState is the result of a comparison with a backend that lacks changes of which the client knows.
var olderState = &closure{reasonOlderState, "UNAVAILABLE", "Mailbox has changed, reconnect"}

// window returns the range of sequence numbers that compare needs from a mailbox with exists messages: from the last
// message before the newest ones to one past them. It is empty if first > last.
func (sn *snapshot) window(exists uint32) (first, last uint32) {
	return max(sn.count-uint32(len(sn.newest)), 1), min(sn.count+1, exists)
}

// compare returns the positions in sn.newest of the messages that have been expunged, in ascending order. found is what the
// backend has in the window.
func (sn *snapshot) compare(now mailboxState, found []messageID) (gone []int, refusal *closure) {
	switch {
	case now.validity != sn.validity || now.id != sn.id:
		return nil, mailboxGone
	case now.modseq < sn.modseq || now.uidNext < sn.uidNext:
		return nil, olderState
	}
	if int(sn.count) > len(sn.newest) {
		// UIDs only grow, so the older messages are all there if there are as many as before.
		if len(found) == 0 || found[0].uid >= sn.newest[0].uid {
			return nil, &closure{reasonOldExpunge, "UNAVAILABLE", "Mailbox has changed, reconnect"}
		}
		found = found[1:]
	}
	for i, known := range sn.newest {
		switch {
		case len(found) == 0 || found[0].uid > known.uid:
			gone = append(gone, i)
		case found[0] != known:
			return nil, olderState
		default:
			found = found[1:]
		}
	}
	if len(found) > 0 && found[0].uid < sn.uidNext { // the client was told of its expunge
		return nil, olderState
	}
	return gone, nil
}
