package imap

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"murder/internal/backend"
	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// barrier waits until the map shows everything that was committed before the call.
func (s *session) barrier() error { return s.barrierWithin(s.cfg.Limits.Barrier) }

func (s *session) barrierWithin(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(s.ctx, limit)
	defer cancel()
	_, err := s.cfg.Directory.Barrier(ctx)
	if err != nil {
		s.srv.unconfirmed.Store(true)
		s.srv.metrics.barriers.WithLabelValues("failed").Inc()
		s.barrierErr = fmt.Errorf("%w: %w", mbox.ErrUnavailable, err)
		return s.barrierErr
	}
	s.unsynced, s.barrierErr = false, nil
	s.srv.unconfirmed.Store(false)
	s.srv.metrics.barriers.WithLabelValues("ok").Inc()
	return nil
}

// mapChanged is called when a backend has said OK to a command that changes the map.
func (s *session) mapChanged() {
	if err := s.barrier(); err != nil {
		// It has been done: saying otherwise would be wrong. The session's next look-up waits instead,
		// so that it can never read its own past.
		s.unsynced = true
		s.log().Warn("read barrier failed after a change", "err", err)
	}
}

// patience is how long a listing waits for the map while there is known to be no quorum.
const patience = 100 * time.Millisecond

// upToDate lets a command that shows the map itself show what anybody has been told before it was
// given. Mail can be read without a quorum: then the map must do as it is, unless the session itself
// has changed something that it may lack.
func (s *session) upToDate() error {
	if err := s.barrierWithin(s.forMap()); err != nil && s.unsynced {
		return err
	}
	return nil
}

// forMap is how long to wait for the map where its local copy is good enough: hardly, if the last wait came to nothing.
func (s *session) forMap() time.Duration {
	if !s.unsynced && s.srv.unconfirmed.Load() {
		return min(s.cfg.Limits.Barrier, patience)
	}
	return s.cfg.Limits.Barrier
}

// find returns the record of an active mailbox. Errors: errNoMailbox, errMoving, or one that wraps mbox.ErrUnavailable.
func (s *session) find(name mbox.Name) (mbox.Entry, error) {
	var r locate.Result
	if s.unsynced {
		r = s.locator().Confirm(s.ctx, name)
	} else {
		r = s.locator().Find(s.ctx, name)
	}
	if r.Status == locate.Unavailable {
		// Reading mail works without a quorum.
		if local := locate.In(s.cfg.Directory.View(), name); local.Status == locate.Found {
			r = local
		}
	}
	e, err := located(r)
	return e, s.markHomeLost(r.Server(), err)
}

// active looks at the local copy.
func (s *session) active(name mbox.Name) (mbox.Entry, bool) {
	e, ok := s.cfg.Directory.View().Get(name)
	return e, ok && e.State == mbox.Active
}

// confirm is find after a barrier in any case.
func (s *session) confirm(name mbox.Name) (mbox.Entry, error) {
	return located(s.locator().Confirm(s.ctx, name))
}

// located translates the result of a lookup into IMAP's errors.
func located(r locate.Result) (mbox.Entry, error) {
	switch r.Status {
	case locate.Found:
		return r.Entry, nil
	case locate.NotFound, locate.Creating:
		return mbox.Entry{}, errNoMailbox
	case locate.Moving:
		return mbox.Entry{}, errMoving
	}
	return mbox.Entry{}, r.Err
}

func (s *session) locator() locate.Locator {
	return locate.Locator{Directory: sessionMap{s}, Changed: s.srv.mapChange, MoveWait: s.cfg.Limits.MoveWait, GiveUp: sessionMap{s}.whileHeld}
}

// sessionMap routes the barriers of lookups through the session, which limits their time and records their outcome.
type sessionMap struct{ s *session }

func (m sessionMap) View() mbox.View { return m.s.cfg.Directory.View() }

func (m sessionMap) Barrier(context.Context) (uint64, error) { return 0, m.s.barrier() }

// Expedite implements locate.Expediter.
func (m sessionMap) Expedite(name mbox.Name) bool {
	failover, ok := m.s.cfg.Directory.(locate.Expediter)
	return ok && failover.Expedite(name)
}

// resolve translates a name of the client and finds its record.
func (s *session) resolve(ext string) (mbox.Entry, error) {
	name, err := s.view.Internal(mbox.Extern(ext))
	if err != nil {
		return mbox.Entry{}, err
	}
	return s.find(name)
}

// allowed applies a check of rights to a record. A refusal is believed only of a map that shows whatever
// anybody has been told.
func (s *session) allowed(e mbox.Entry, check func(mbox.Entry) error) (mbox.Entry, error) {
	if check(e) == nil {
		return e, nil
	}
	e, err := s.confirm(e.Name)
	if err == nil {
		err = check(e)
	}
	return e, err
}

// look is resolve for a user to whom a hidden mailbox shall look like none, even if its backend is down.
func (s *session) look(ext string) (mbox.Entry, error) {
	e, err := s.resolve(ext)
	if err != nil {
		return e, err
	}
	return s.allowed(e, func(e mbox.Entry) error {
		if s.hidden(e) {
			return errNoMailbox
		}
		return nil
	})
}

// shown is a check for allowed: the user may know of the mailbox.
func (s *session) shown(e mbox.Entry) error {
	if s.visible(e) {
		return nil
	}
	return errNoMailbox
}

// home finds the backend of the user's INBOX, where subscriptions are kept.
func (s *session) home() (mbox.Server, error) {
	e, err := s.find(s.view.Inbox())
	if errors.Is(err, errNoMailbox) {
		return "", errNoInbox
	}
	return e.Location.Server(), err
}

// maxMoves is how many moves of a mailbox one command follows.
const maxMoves = 5

// whileHome runs a command at the home backend, and again if the user has been moved away from there meanwhile: the old
// server knows nothing of him any more, or forgets what it has just been told. run reports whether its result proves that the
// user is there.
func (s *session) whileHome(run func(mbox.Server) (sure bool, err error)) error {
	for moves := 0; ; moves++ {
		server, err := s.home()
		if err != nil {
			return err
		}
		sure, err := run(server)
		if sure || moves == maxMoves || !s.left(s.view.Inbox(), server) {
			return err
		}
	}
}

// left reports whether a mailbox that was on a server is not, or is on its way to another. Without a quorum none leaves.
func (s *session) left(name mbox.Name, server mbox.Server) bool {
	err := s.barrierWithin(s.forMap())
	r := locate.In(s.cfg.Directory.View(), name)
	return err == nil && (r.Held || r.Entry.State != mbox.Active || !s.srv.same(r.Server(), server))
}

const (
	// pingAfter is how long an unused connection is trusted to be alive.
	pingAfter = 30 * time.Second
	// justOpened is how long one on which nothing has been asked yet need not be looked at.
	justOpened = 100 * time.Millisecond
)

// to returns the session's connection to server, opened if necessary.
func (s *session) to(server mbox.Server) (*conn, error) { return s.toFor(server, false) }

// toFor is to for a command that may be sent again if again is set: such a one itself finds out whether a connection that has
// been kept since the user's last session is alive.
func (s *session) toFor(server mbox.Server, again bool) (*conn, error) {
	c := s.at(server)
	if c == nil && !s.early.at(server) { // which a warm connection would waste
		c = s.inherit(server)
	} else if c != nil && c != s.sel.at && s.replaceable(c) {
		c = s.swap(c)
	}
	if c != nil {
		trust := again && s.enabled&^c.enabled == 0
		if c == s.sel.at || (trust || c.proven()) && s.usable(c) && s.enableAt(c) == nil {
			return c, nil
		}
		s.drop(c)
	}
	return s.open(server)
}

// usable reports whether a connection that has been lying about still works.
func (s *session) usable(c *conn) bool {
	c.mu.Lock()
	dead, pumping := c.over() != nil, c.pumping
	c.mu.Unlock()
	unused := time.Since(c.used)
	if !dead && (!c.asked || c.untried) && unused < justOpened {
		return true
	}
	quiet := dead || pumping || c.in.Quiet()
	if dead || !quiet && c.enabled&imap4rev2 == 0 { // with IMAP4rev2 it may only have sent LIST
		return false
	}
	if quiet && unused < pingAfter {
		return true
	}
	x := &exchange{quiet: true, stall: 2 * time.Second}
	if !c.essential {
		x.stall = 3 * time.Second // long enough to find the server hung, so that a new connection does not wait again
	}
	err := c.do(x, func(tag string) []byte { return []byte(tag + " NOOP\r\n") })
	return err == nil
}

// drop forgets a connection at once.
func (s *session) drop(c *conn) {
	c.close()
	s.gone(c)
}

// gone takes a closed connection off the session's books.
func (s *session) gone(c *conn) {
	if i := slices.Index(s.conns, c); i >= 0 {
		s.noteConns(slices.Delete(slices.Clone(s.conns), i, i+1))
		s.srv.metrics.conns.WithLabelValues(string(c.server)).Dec()
	}
}

// idleConns closes connections that have not been of use for long, as each costs a backend a
// process, and reports whether any unused ones are left.
func (s *session) idleConns() bool {
	left := false
	for _, c := range s.conns {
		switch unused := time.Since(c.used); {
		case c == s.sel.at:
		case c.broken() != nil, unused >= s.cfg.Limits.HomeIdle, unused >= s.cfg.Limits.BackendIdle && !s.isHome(c.server):
			s.drop(c)
		default:
			left = true
		}
	}
	return left
}

// isHome reports whether the user's INBOX is on a server.
func (s *session) isHome(server mbox.Server) bool {
	inbox, _ := s.cfg.Directory.View().Get(s.view.Inbox())
	return s.srv.same(inbox.Location.Server(), server)
}

// at is the connection to a server, nil if there is none.
func (s *session) at(server mbox.Server) *conn {
	for _, c := range s.conns {
		if s.srv.same(c.server, server) {
			return c
		}
	}
	return nil
}

// noteConns replaces the list of connections, which other goroutines read too.
func (s *session) noteConns(list []*conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = list
	for _, c := range s.conns {
		if s.severed { // maybe before this one was there
			c.nc.Close()
		}
	}
}

// ask runs one whole command at server and returns the exchange, whose tagged line is for the
// caller. format gets the tag: the client's if tag is not empty, else one of ours. A reused connection
// that ends before any answer is replaced once, if the command may be sent twice.
func (s *session) ask(server mbox.Server, again bool, x *exchange, format func(tag string) []byte) error {
	tag, all := x.tag, x.all
	for {
		c, err := s.toFor(server, again)
		if err != nil {
			return err
		}
		reused := c.asked
		x.tag, x.all = tag, all || c == s.sel.at
		err = c.do(x, format)
		s.srv.recordResponse(server, x.tagged)
		welcome := c.welcomed()
		s.traces = s.traces || !welcome // whatever it has refused, it is not kept again
		if err == nil || c == s.sel.at || !reused || !again || x.answered || welcome && errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		s.drop(c)
		x.renew()
	}
}

// pass sends the client's whole command to server as it is, and relays everything but the tagged
// line, which it returns. change is what it changes, unless it is read-only.
func (s *session) pass(server mbox.Server, c *command, change mbox.Stored) (*exchange, error) {
	x := &exchange{tag: c.tag, stall: s.cfg.Limits.BackendReply, removes: c.removes()}
	if c.verb.changes() {
		x.changes = []mbox.Stored{change}
	}
	err := s.ask(server, c.verb.idempotent, x, func(string) []byte {
		return append(bytes.Clone(c.line), "\r\n"...)
	})
	return x, err
}

// tagged relays a backend's tagged line and counts the command.
func (s *session) tagged(c *command, x *exchange) error {
	s.refresh()
	x.tagged = withCode(x.tagged)
	c.relayed = x.tagged
	if s.owes.Load() && bytes.IndexByte(s.in.Buffered(), '\n') >= 0 { // the next command may share the wait
		s.writeRaw(x.tagged)
	} else if err := s.say(string(x.tagged)); err != nil {
		return err
	}
	st, code, _ := imapwire.ParseStatus(x.tagged)
	s.srv.metrics.command(c, st.String(), code)
	return nil
}

// silence is how long the selected backend may have had no occasion to tell news.
const silence = 15 * time.Second

// refresh gives the backend of the selected mailbox an occasion to report new mail when the client
// has been busy elsewhere for long.
func (s *session) refresh() {
	c := s.sel.at
	if c == nil {
		return
	}
	c.mu.Lock()
	due := c.err == nil && time.Since(c.heard) > silence
	c.mu.Unlock()
	if due {
		c.do(&exchange{all: true, stall: s.cfg.Limits.BackendReply}, func(tag string) []byte { return []byte(tag + " NOOP\r\n") })
	}
}

// atPlace runs a command at the backend of the mailbox ext. When that backend does not know the
// mailbox, or refers elsewhere, the map may have been late: it is asked once more, and so for each move meanwhile.
func (s *session) atPlace(ext string, run func(mbox.Entry) (*exchange, error)) (*exchange, error) {
	e, err := s.look(ext)
	if err == nil {
		err = s.elsewhere(e.Location.Server(), ext)
	}
	if err != nil {
		return nil, err
	}
	for moves := 0; ; moves++ {
		x, err := run(e)
		if errors.Is(err, errSwitching) && moves < maxMoves && s.left(e.Name, e.Location.Server()) {
			if e, err = s.find(e.Name); err == nil {
				continue
			}
		}
		if err != nil {
			return x, err
		}
		st, code, _ := imapwire.ParseStatus(x.tagged)
		refers := imapwire.CodeName(code) == "REFERRAL"
		// Cyrus has many words for a mailbox that has left: "Operation is not supported on mailbox", "Permission denied".
		if st != imapwire.No || !refers && !isMissing(x.tagged) && !s.left(e.Name, e.Location.Server()) {
			return x, nil
		}
		if moves == maxMoves {
			return nil, errMoving
		}
		if s.barrier() != nil {
			return nil, errMapUnknown
		}
		now, err := s.find(e.Name)
		if err != nil {
			return nil, err
		}
		if now.Location.Server() == e.Location.Server() {
			if refers {
				return nil, errMoving
			}
			s.suspect(now)
			return x, nil
		}
		e = now
	}
}

// isMissing reports whether a backend's NO says that the mailbox is not there.
//
// Cyrus 3.6: "NO Mailbox does not exist", without a code in most commands.
func isMissing(tagged []byte) bool {
	_, code, text := imapwire.ParseStatus(tagged)
	name := imapwire.CodeName(code)
	return name == "NONEXISTENT" || name == "TRYCREATE" || name == "" && strings.Contains(strings.ToLower(text), "does not exist")
}

// isDown reports whether an error means that a backend cannot be used now.
func isDown(err error) bool { return errors.Is(err, backend.ErrDown) || errors.Is(err, errLost) }
