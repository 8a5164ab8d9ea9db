package imap

import (
	"bytes"
	"errors"
	"fmt"

	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// batch is how many lines of a listing are prepared at a time: the bound on its memory.
const batch = 100

// lister completes the lines of one LIST answer with what backends know, and sends them in order.
type lister struct {
	s    *session
	l    *listing
	subs map[mbox.Extern]bool
	wait []listed
	buf  []byte
	down map[mbox.Server]bool // could not be asked
	late bool                 // the move of a mailbox takes long
	err  error
	// unproven is why the map could not be confirmed, as long as nothing has been listed.
	unproven error
	// refusal is why the listing has stopped and must not succeed.
	refusal error
	// usesFailed lists the sources whose special uses come from the cache, if the client has not asked for them.
	usesFailed []useSource
	// usesRenewed is set at the user's first own folder. Listings without one keep the cache.
	usesRenewed bool

	reports map[mbox.Server]*report // see liststatus.go
	counts  map[mbox.Server]int     // mailboxes listed before a report
	sizes   map[mbox.Server]int     // all mailboxes
}

func (o *lister) add(item listed) bool {
	if o.l.use && !o.usesRenewed && o.s.view.Owns(item.entry.Name) {
		o.s.special.forget() // another session may have changed them
		o.usesRenewed = true
	}

	o.wait, o.unproven = append(o.wait, item), nil
	if len(o.wait) == batch {
		o.send()
	}
	return o.err == nil && o.refusal == nil
}

// failed notes that the part of the response from a mailbox's backend is missing.
func (o *lister) failed(e mbox.Entry, err error) {
	o.refuseIfNeeded(e, err)
	if o.down == nil {
		o.down = make(map[mbox.Server]bool)
	}
	o.down[e.Location.Server()] = true
}

// refuseIfNeeded fails the listing if it cannot do without what the backend of e has failed to report.
func (o *lister) refuseIfNeeded(e mbox.Entry, err error) {
	switch {
	case errors.Is(err, errHomeLost):
		o.refusal = err
	case o.refusal == nil && o.s.view.Owns(e.Name) && o.l.requestsUses():
		o.refusal = fmt.Errorf("%w: %w", errUsesUnknown, err)
	}
}

// arrive waits until a mailbox that is being moved can be asked about. If the first takes too long, the others are not
// waited for.
func (o *lister) arrive(item *listed) {
	err := error(errMoving)
	if !o.late {
		var e mbox.Entry
		if e, err = o.s.find(item.entry.Name); err == nil {
			item.entry = e
		}
	}
	if err != nil && !errors.Is(err, errNoMailbox) {
		o.late = true
		o.refuseIfNeeded(item.entry, err)
	}
}

// send completes and sends what has been gathered.
func (o *lister) send() {
	o.requestReports()
	for i := 0; i < len(o.wait) && o.refusal == nil; i++ {
		if err := o.addUses(&o.wait[i]); err != nil {
			o.refuseIfNeeded(o.wait[i].entry, err)
		}
	}
	if o.refusal != nil {
		o.wait = o.wait[:0]
		return
	}

	asked := make([][]*question, len(o.wait))
	status, id := splitID(o.l.status)
	for i := range o.wait {
		item := &o.wait[i]
		leaving := item.entry.Transfer || o.l.metadata != "" && locate.Held(o.s.cfg.Directory.View(), item.entry.Name)
		leaving = leaving || o.reports[item.entry.Location.Server()] != nil && o.s.displaced(item.entry) // while LIST ran there
		if leaving && item.entry.State != mbox.Absent && (o.l.rights || o.l.status+o.l.metadata != "") {
			o.arrive(item)
		}
		server := item.entry.Location.Server()
		if item.entry.State != mbox.Active || o.down[server] || locate.OwnerInDoubt(o.s.cfg.Directory.View(), item.entry.Name) {
			continue
		}
		if o.l.onlyUse && item.use == "" {
			continue
		}
		var known [3][]byte
		known[0], known[1] = o.reportedStatus(*item)
		for n, want := range []struct{ verb, args, word string }{{"STATUS", status, "STATUS"}, {"STATUS", id, "STATUS"}, {"GETMETADATA", o.l.metadata, "METADATA"}} {
			if want.args == "" {
				continue
			}
			if known[n] != nil {
				asked[i] = append(asked[i], &question{lines: known[n]})
				continue
			}
			q, err := o.s.question(item.entry, want.verb, item.ext, want.args, want.word)
			if err != nil {
				o.failed(item.entry, err)
				break
			}
			asked[i] = append(asked[i], q)
		}
	}
	o.s.flushAll()
	for i, item := range o.wait {
		if o.l.onlyUse && item.use == "" {
			continue
		}
		o.s.writeRaw(o.line(item))
		if o.l.rights && item.entry.State == mbox.Active {
			o.s.writeRaw([]byte("* MYRIGHTS " + o.s.nameString(string(item.ext)) + " " + imapwire.Astring(o.s.effective(item.entry).String()) + "\r\n"))
		}
		for _, q := range asked[i] {
			if q.x == nil {
				continue
			}
			if o.s.answered(q); q.x.err != nil {
				o.failed(q.at, q.x.err)
			}
		}
		if qs := asked[i]; id != "" && len(qs) > 1 {
			qs[0].lines, qs[1].lines = joinID(qs[0].lines, qs[1].lines), nil
		}
		for _, q := range asked[i] {
			o.s.writeRaw(q.lines)
			if q.word == "METADATA" && coversServerEntry(" "+o.l.metadata) {
				o.s.writeServerEntry(item.ext, q.at)
			}
		}
	}
	o.wait = o.wait[:0]
	o.s.out.Lock()
	o.err = o.s.out.err
	o.s.out.Unlock()
}

// line writes one LIST line, over the one before.
func (o *lister) line(item listed) []byte {
	sep := string(o.s.view.Separator())
	b := append(o.buf[:0], "* "+o.l.word+" ("...)
	begin := len(b)
	flag := func(f string) {
		if len(b) > begin {
			b = append(b, ' ')
		}
		b = append(b, f...)
	}
	if item.entry.State == mbox.Absent {
		if o.l.extended { // RFC 5258 section 3: it implies \Noselect
			flag(`\NonExistent`)
		} else {
			flag(`\Noselect`)
		}
	}
	childless := o.s.view.NoInferiors(item.entry.Name)
	if childless {
		flag(`\Noinferiors`) // in an extended LIST it implies \HasNoChildren (RFC 5258 section 3.4)
	}
	if item.children {
		flag(`\HasChildren`)
	} else if item.entry.State != mbox.Absent && (!childless || !o.l.extended) {
		flag(`\HasNoChildren`)
	}
	if o.l.subs && (item.sub || o.subs[item.ext]) {
		flag(`\Subscribed`)
	}
	if item.use != "" {
		flag(item.use)
	}
	if o.l.word == "XLIST" && item.ext == "INBOX" {
		flag(`\Inbox`)
	}
	b = append(append(append(b, ") "...), imapwire.Quote(sep)...), ' ')
	b = append(b, o.s.nameString(string(item.ext))...)
	if item.childSub {
		b = append(b, ` ("CHILDINFO" ("SUBSCRIBED"))`...)
	}
	o.buf = append(b, "\r\n"...)
	return o.buf
}

// question is a command about one mailbox for which its backend's lines are kept.
type question struct {
	at    mbox.Entry // where it has been asked
	text  []byte     // without its tag
	word  string     // that begins the lines of the answer
	x     *exchange  // nil if lines come from a report
	lines []byte
}

// question queues "VERB name arguments" at the server of e; the connection is to be flushed before the answer is
// awaited. Lines of the answer begin with word.
func (s *session) question(e mbox.Entry, verb string, ext mbox.Extern, args, word string) (*question, error) {
	q := &question{word: word, text: append(append(appendName([]byte(verb), string(ext)), ' '), args...)}
	if err := s.put(q, e); err != nil {
		return nil, err
	}
	return q, nil
}

// put queues a question at the server of e.
func (s *session) put(q *question, e mbox.Entry) error {
	b, err := s.to(e.Location.Server())
	if err != nil {
		return err
	}
	q.at, q.lines = e, nil
	q.x = &exchange{hold: true, more: make(chan struct{}, 1), all: b == s.sel.at, stall: s.cfg.Limits.BackendReply, take: func(line []byte) bool {
		if bytes.HasPrefix(line, []byte("* "+q.word+" ")) {
			q.lines = append(q.lines, line...)
			return true
		}
		return false
	}}
	if err := b.begin(q.x); err != nil {
		return err
	}
	raw := append(append([]byte(q.x.tag+" "), q.text...), "\r\n"...)
	if bytes.Count(raw, []byte("\n")) > 1 { // with a literal
		b.send(q.x, raw)
		return nil
	}
	return b.out.put(raw)
}

// answered waits for the answer to a question. Where a server says that the mailbox is not there, or has gone itself, that
// may be because the mailbox has been moved: it is asked about again then, at its new place.
func (s *session) answered(q *question) {
	for range maxMoves {
		<-q.x.done
		if q.x.err == nil && len(q.lines) > 0 || !s.left(q.at.Name, q.at.Location.Server()) {
			return
		}
		e, err := s.find(q.at.Name)
		if err == nil {
			err = s.put(q, e)
		}
		if err != nil {
			if !errors.Is(err, errNoMailbox) {
				q.x.err = err
			}
			return
		}
		s.flushAll()
	}
	<-q.x.done
}

// flushAll sends what has been queued for backends.
func (s *session) flushAll() {
	for _, c := range s.conns {
		c.push()
	}
}
