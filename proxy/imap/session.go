package imap

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/internal/auth"
	"murder/internal/imapwire"
	"murder/internal/listen"
	"murder/internal/mbox"
)

// phase is a bit of the states in which a verb is allowed (RFC 9051 section 3).
type phase uint8

const (
	fresh    phase = 1 << iota // not authenticated
	authed                     // authenticated, nothing selected
	selected                   // a mailbox is selected
	anyPhase = fresh | authed | selected
	loggedIn = authed | selected
)

// session is one client. One goroutine at a time, the driver, reads and executes its commands; everything not
// said to be shared belongs to the driver. While it is parked there is none (see park). Pumps (see conn) write answers to the client, too.
type session struct {
	srv *Server
	cfg *Config
	id  string
	ctx context.Context // of the driver: ends with the session, or when it is parked

	sock        net.Conn // the client's socket
	conn        net.Conn // sock, or TLS over it; by mu
	clear       net.Conn // takes the read deadline: sock, or where decompressed text comes from; by mu
	slot        *listen.Slot
	peer, local netip.AddrPort
	proxyTLS    bool // see auth.Conn
	in          *imapwire.Reader
	out         sharedWriter
	buf         []byte    // of the current line
	part        int       // octets of buf that belong to a line not complete yet
	deadline    time.Time // of clear, for the pause before a command; zero while another one holds (see allow)
	idleFrom    time.Time // since when a command has been waited for; zero while one is executed
	idling      *idling   // while IDLE is executed
	restUntil   time.Time // not zero: may be parked until then

	since time.Time // when the client came
	// How long, and for how many octets, the session was not that of the present user.
	before      time.Duration
	inAt, outAt int64

	phase       phase
	admin       bool
	deflated    bool
	unsynced    bool  // the map may lack an operation of this session
	barrierErr  error // the result of the last barrier
	first       bool  // nothing has been read yet
	restless    bool  // cannot be parked
	woken       bool  // has just been parked, and so has written nothing
	reachedHome bool  // has been connected to the user's home backend (see homewait.go)
	noWait      bool  // see failFast
	groups      []string
	groupsAt    time.Time       // when they were last asked for
	known       bool            // a source knows the user, so that it can also forget him
	tokenGroups []string        // those that no source confirms
	token       bool            // nothing but that knows his name
	member      chan membership // an answer under way, nil if none is
	view        mbox.Viewer
	promised    offer // what the client was told at login
	enabled     extensions
	id0         [][2]string                    // the client's own ID parameters
	reported    atomic.Pointer[netip.AddrPort] // the user's address, if a trusted webmail server has sent it
	conns       []*conn                        // at most one for each server; also read by others, by mu, and never changed in place
	traces      bool                           // a command has left something on them that prevents reuse (see lastingVerbs)
	modseq      bool                           // the current command may turn CONDSTORE on (see mentionsModseq)
	denormal    bool                           // the current command has a mailbox name that is not in normal form
	deferred    bool                           // the selected mailbox's connection has not been sent the last ENABLE
	inherited   bool                           // it has been counted as a session that reused a connection
	heir        *heir                          // nil: none of them outlives the session
	early       *earlyLogin                    // nil if there is none
	gap         *gap                           // nil until the session has detached
	special     specialUse
	plus        magicPlus
	refer       referrals
	bad         int // wrong commands in a row

	pumps sync.WaitGroup

	mu sync.Mutex // shared from here

	// What operators see. The driver writes it with the lock, and reads it without.
	user       mbox.UserID // "" before login
	by         string      // who logged in, if they act for user
	credential auth.Credential
	byAdmin    bool // an administrator acts as the user
	sel        selection
	command    string    // verb being executed, "" when idle
	began      time.Time // when the last command began
	came       int64     // octets up to that

	stop    context.CancelFunc // of ctx; nil while parked
	ending  *farewell
	parked  ticket      // while the driver is no goroutine; else 0
	alarm   *time.Timer // rouses it
	waiting bool        // the driver waits for the client, between two lines
	nudged  bool        // the driver is to call attend
	dead    bool
	severed bool
	alerts  map[string]struct{} // texts of alerts the client has seen

	copying atomic.Bool // a COPY in parts is running

	owed   map[*conn][]mbox.Stored // changes for which the output waits; by the lock of out (see unreplicated.go)
	owedAt time.Time               // when the first was noted; likewise
	owes   atomic.Bool             // there are some
}

// run serves the client until it leaves, or is parked for the first time.
func (s *session) run() { s.drive(s.begin) }

// resume goes on after the session has been parked.
func (s *session) resume() {
	s.awaken()
	s.drive(func() bool { return true })
}

// awaken gives the driver its context: one that lasted as long as the session would cost more than all else that a
// parked one needs.
func (s *session) awaken() {
	ctx, stop := context.WithCancel(s.srv.ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx, s.stop = ctx, stop; s.severed {
		stop()
	}
}

// rest ends the driver's context.
func (s *session) rest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stop()
	s.stop = nil
}

// log names the connection, and the user who is logged in. It is put together anew each time: a session logs little (see record).
// Any goroutine may call it.
func (s *session) log() *slog.Logger {
	s.mu.Lock()
	user := s.user
	s.mu.Unlock()
	if user == "" {
		return s.bare()
	}
	return s.cfg.Logger.With("conn", s.id, "peer", s.client(), "user", user)
}

// record logs what every session logs: it is log().Info, but for the cost of a logger. It is the driver's.
func (s *session) record(msg string, args ...any) {
	s.cfg.Logger.Info(msg, append([]any{"conn", s.id, "peer", s.client(), "user", s.user}, args...)...)
}

// bare names the connection only.
func (s *session) bare() *slog.Logger { return s.cfg.Logger.With("conn", s.id, "peer", s.client()) }

// drive is the driver; begin reports whether there is anything for it to do.
func (s *session) drive(begin func() bool) {
	parked := false
	defer func() {
		if !parked {
			s.close()
		}
	}()
	defer s.guard("driver")
	for more := begin(); more; more = s.step() {
		if !s.restUntil.IsZero() && s.park() {
			parked = true
			return
		}
	}
}

func (s *session) begin() bool {
	if !s.cfg.Directory.Synced() {
		s.sayBye("UNAVAILABLE", "The mailbox list is still being loaded, try again later")
		return false
	}
	s.greet()
	return true
}

// step executes one command, or a part of IDLE, or finds that the session can be parked; false ends the session.
func (s *session) step() bool {
	if s.idling != nil {
		return s.goOnIdling()
	}
	line, err := s.awaitCommand()
	if err == errQuiet {
		return true
	}
	if errors.Is(err, errNudged) {
		s.attend()
		return true
	}
	s.idleFrom = time.Time{}
	if err != nil {
		return s.readFailed(err)
	}
	ok := s.execute(line)
	if cap(s.buf) > 4<<10 {
		s.buf = nil
	}
	return ok
}

// await reads the next line of the client. It fails with os.ErrDeadlineExceeded when the client has
// been silent until then, or when the session is to end, and with errQuiet when the session can be parked
// meanwhile, or errNudged: it is to be called again then.
func (s *session) await(until time.Time) ([]byte, error) {
	if !s.woken && bytes.IndexByte(s.in.Buffered(), '\n') < 0 {
		if s.sel.at != nil {
			s.sel.at.push()
		}
		if s.out.TryLock() { // else it is a pump's, maybe for a long message, who flushes when he waits
			s.flushLocked()
			s.out.Unlock()
		}
	}
	quiet := time.Now().Add(s.srv.hot)
	if s.idling != nil && !s.woken {
		quiet = time.Now().Add(-s.srv.slack()) // a client that has just begun IDLE is silent for long
	}
	s.woken = false
	if s.mayPark() && quiet.Before(until) {
		line, err := s.awaitLine(quiet)
		if s.wish() != nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return line, err
		}
		if s.part == 0 {
			s.restUntil = until
			return nil, errQuiet
		}
	}
	return s.awaitLine(until)
}

// awaitLine is await without parking.
func (s *session) awaitLine(until time.Time) ([]byte, error) {
	s.mu.Lock()
	if s.ending != nil {
		s.mu.Unlock()
		return nil, os.ErrDeadlineExceeded
	}
	if s.nudged {
		s.mu.Unlock()
		return nil, errNudged
	}
	if s.phase != fresh { // before login one deadline holds for everything
		// Up to a second late, so that not every command has to set it. That would double the pause between attempts to resume.
		slack := s.srv.slack()
		if s.sel.detached {
			slack = 0
		}
		if until.After(s.deadline) || s.deadline.Sub(until) > slack {
			s.deadline = until.Add(slack)
			s.clear.SetReadDeadline(s.deadline)
		}
	}
	s.waiting = true
	s.mu.Unlock()
	line, err := s.in.FinishLine(s.buf[:s.part], 0, s.lineLimit())
	s.buf, s.part = line, 0
	if errors.Is(err, os.ErrDeadlineExceeded) {
		s.part = len(line)
	}
	s.mu.Lock()
	s.waiting = false
	if s.ending != nil && err == nil { // a read that is under way can miss the deadline, but its command must not run
		line, err = nil, os.ErrDeadlineExceeded
	}
	if s.nudged && s.ending == nil {
		s.deadline = longAgo // see interrupt
		if errors.Is(err, os.ErrDeadlineExceeded) {
			err = errNudged
		}
	}
	s.mu.Unlock()
	return line, err
}

// allow gives the client that long for what it sends from now on, which is not the next command.
func (s *session) allow(d time.Duration) {
	s.deadline = time.Time{}
	s.clear.SetReadDeadline(time.Now().Add(d))
}

// awaitCommand waits for a command for as long as a client may be idle, and meanwhile closes
// connections that have not been of use for long. A client that still gets answers is not idle.
func (s *session) awaitCommand() ([]byte, error) {
	if s.idleFrom.IsZero() {
		s.idleFrom = time.Now()
	}
	for {
		until := s.idleFrom.Add(s.cfg.Limits.Idle)
		if s.idleConns() {
			if look := time.Now().Add(s.cfg.Limits.BackendIdle); look.Before(until) {
				until = look
			}
		}
		line, err := s.await(until)
		if s.phase == fresh || s.wish() != nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return line, err
		}
		if s.sel.at != nil {
			if at := s.sel.at.lastBusy(); at.After(s.idleFrom) {
				s.idleFrom = at
			}
		}
		if time.Since(s.idleFrom) >= s.cfg.Limits.Idle {
			return line, err
		}
	}
}

// readFailed says good-bye where there is somebody to hear it.
func (s *session) readFailed(err error) bool {
	switch {
	case errors.Is(err, imapwire.ErrLineTooLong):
		s.sayBye("", "Line too long")
	case errors.Is(err, errFlood):
		s.sayBye("UNAVAILABLE", "Too much data after a refused command")
	case errors.Is(err, os.ErrDeadlineExceeded):
		if f := s.wish(); f != nil {
			if f.patient && s.sel.at != nil && s.sel.at.drainUntil(s.ctx) != nil {
				s.sel.at.nc.Close() // else the pump may keep the client's writer
				s.abort("outstanding commands took too long")
				return false
			}
			s.sayBye(f.code, f.text)
		} else {
			s.sayBye("", "Idle for too long")
		}
	case errors.Is(err, io.EOF):
		// It may only have closed its side, as "nc -N" does, and read on. Who says nothing for too long ends this, as ever.
		if s.sel.at != nil {
			_ = s.sel.at.drainUntil(s.ctx)
		}
	case !errors.Is(err, net.ErrClosed):
		s.log().Debug("client connection failed", "err", err)
	}
	return false
}

func (s *session) execute(line []byte) bool {
	c, err := parseCommand(line)
	c.began = time.Now()
	if err == nil {
		c.verb = verbs[c.name]
	}
	if s.first && (err != nil || c.verb == nil) {
		// Some other protocol, or a browser made to speak to us.
		if listen.StartsTLS(line) {
			s.tlsFailed(listen.ErrPlaintextPort)
		}
		s.sayBye("", "This is an IMAP server")
		return false
	}
	s.first = false
	s.busy(c.name, c.began)
	s.traces = s.traces || slices.Contains(lastingVerbs, c.name)
	s.denormal = false
	s.modseq = c.name != "ENABLE" && mentionsModseq(line)
	if s.sel.at != nil && (c.verb == nil || c.verb.route != routeRelay || c.verb.bare && c.open) { // the last has a literal to be skipped
		s.sel.at.drain() // answers come in the order of the commands
	}
	if s.owes.Load() && !c.sharesWait() {
		if err := s.say(""); err != nil {
			return false
		}
	}
	switch {
	case errors.Is(err, imapwire.ErrBadLiteral):
		s.sayBye("", "Literal too large")
		return false
	case err != nil:
		err = s.refuseLiteral(c, err)
	case c.verb == nil:
		err = s.refuseLiteral(c, bad("Unknown command"))
	default:
		err = s.dispatch(c)
	}
	if s.modseq {
		for _, b := range s.conns {
			b.shows |= condstore
		}
	}
	if s.idling == nil {
		s.busy("", c.began)
	}
	return s.finish(c, err)
}

// dispatch does what the table says about a command.
func (s *session) dispatch(c *command) error {
	v := c.verb
	switch {
	case v.phases&s.phase == 0:
		return s.refuseLiteral(c, s.wrongPhase(v))
	case v.admin && !s.admin:
		return s.refuseLiteral(c, errPermission)
	case v.bare && len(bytes.TrimRight(c.line[c.args:], " ")) > 0:
		return s.refuseLiteral(c, fmt.Errorf("%w: %s takes no arguments", imapwire.ErrSyntax, v.name))
	case v.stream || v.route == routeRelay || v.bare:
	default:
		if err := s.readWhole(c); err != nil {
			return err
		}
	}
	if err := s.refreshAccount(); err != nil {
		return err
	}
	if err := s.endGap(c); err != nil {
		return err
	}
	if err := s.catchUp(c); err != nil {
		return s.refuseLiteral(c, err)
	}
	return s.runAudited(c)
}

func (s *session) wrongPhase(v *verb) *result {
	switch {
	case s.phase == fresh:
		return errNeedsLogin
	case v.phases&loggedIn == 0:
		return errAlreadyKnown
	}
	return errNotSelected
}

// finish sends the result of a command that has one.
func (s *session) finish(c *command, err error) bool {
	if err == nil { // answered already, or by the pump
		s.bad = 0
		return s.alive()
	}
	if errors.Is(err, errClient) || errors.Is(err, errLogout) {
		if !errors.Is(err, errLogout) {
			s.readFailed(err)
		}
		return false
	}
	if errors.Is(err, errUnreplicated) || errors.Is(err, errPartlyCopied) {
		s.endWithoutResult(c, err)
		return false
	}
	if c.open {
		// Whatever failed, failed before the literal was taken.
		if err = s.refuseLiteral(c, err); errors.Is(err, errClient) {
			return s.readFailed(err)
		}
	}
	r := answer(err)
	if r.code == "UNAVAILABLE" && errors.Is(err, errHomeLost) {
		s.endHomeLost(c, err)
		return false
	}
	if r.code == "SERVERBUG" {
		s.log().Error("command failed", "cmd", c.name, "err", err)
	} else if r.code == "UNAVAILABLE" {
		s.log().Warn("command failed temporarily", "cmd", c.name, "err", err)
	}
	s.reply(c, r)
	if r.status != "BAD" {
		s.bad = 0
	} else if s.bad++; s.bad >= s.cfg.Limits.BadLines {
		s.sayBye("", "Too many invalid commands")
		return false
	}
	return s.alive()
}

// reply ends a command.
func (s *session) reply(c *command, r *result) {
	s.say(c.tag + " " + r.Error() + "\r\n")
	s.srv.metrics.command(c, r.status, r.code)
}

func (s *session) alive() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.dead
}

// byeStall is how long the last word may take.
const byeStall = 5 * time.Second

func (s *session) sayBye(code, text string) {
	if code != "" {
		code = "[" + code + "] "
	}
	s.hurry(byeStall)
	_ = s.say("* BYE " + code + text + "\r\n") // who has gone misses nothing
}

// hurry lets nobody wait for longer for a client that does not read: neither a pump that is writing now nor us.
func (s *session) hurry(limit time.Duration) {
	s.sock.SetWriteDeadline(time.Now().Add(limit))
	s.out.Lock()
	s.out.stall, s.out.armed = limit, time.Time{}
	s.out.Unlock()
}

// maxAlerts is how many different alerts of backends one session is shown.
const maxAlerts = 100

// newAlert reports whether the client has not been shown an alert yet: every connection to a backend
// may tell the same once more.
func (s *session) newAlert(line []byte) bool {
	_, _, text := imapwire.ParseStatus(line)
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, seen := s.alerts[text]; seen || len(s.alerts) == maxAlerts {
		return false
	}
	if s.alerts == nil {
		s.alerts = make(map[string]struct{})
	}
	s.alerts[text] = struct{}{}
	return true
}

// busy notes what the session is doing, for operators.
func (s *session) busy(cmd string, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.command, s.began, s.came = cmd, at, s.in.Total
}

// authConn describes the client to package auth.
func (s *session) authConn() auth.Conn {
	c := auth.Conn{Protocol: "imap", Peer: s.peer, Local: s.local, ProxyTLS: s.proxyTLS, SessionID: s.id, Shown: s.token}
	if s.cfg.Namespace.MagicPlus && s.phase == fresh {
		s.plus.ns, c.Login = &s.cfg.Namespace, &s.plus
	}
	if origin := s.reported.Load(); origin != nil {
		c.Origin = *origin
	}
	if conn, ok := s.conn.(*tls.Conn); ok {
		state := conn.ConnectionState()
		c.TLS = &state
	}
	return c
}

// secure reports whether the client's connection is encrypted.
func (s *session) secure() bool {
	_, ok := s.conn.(*tls.Conn)
	return ok || s.proxyTLS
}
