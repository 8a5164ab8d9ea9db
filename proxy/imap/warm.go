package imap

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/internal/mbox"
)

// Web mail opens a session for each click. The connection to the user's home backend outlives a session that has
// ended in good order for some seconds, and his next session begins with it. This file has the rules: which connection
// may be kept (lastingVerbs, and what warmPool.reserve refuses), and who gets it (warmPool.take). How sessions keep to
// them is in warmsession.go.

const (
	// warmForUser and warmForServer are how many connections are kept; the first counts those with the same extensions. A
	// surplus connection is closed: under load, evicting older ones would let nobody find theirs.
	warmForUser   = 2
	warmForServer = 100
	// warmLives is how old a connection may become, in times of Config.WarmFor: 5 min with the default, and warmMost at
	// the most. Cyrus: groups are read at the login only, and alerts are told at the login or once in a process.
	warmLives = 15
	warmMost  = 5 * time.Minute
	// warmUnknownGroups replaces warmMost where only the backend knows the user's groups: a login after that time gets the
	// present ones (Cyrus: auth_unix.c, mynewstate).
	warmUnknownGroups = 10 * time.Second
)

// lastingVerbs change a connection in a way that no later session may inherit.
//
// Cyrus: nothing undoes them, or an extension. UNAUTHENTICATE would, but is for administrators.
var lastingVerbs = []string{"COMPRESS", "NOTIFY", "RLIST", "RLSUB"}

// claim is what a connection and a session must have in common.
type claim struct {
	inbox  mbox.Name // whose: each user has one
	server mbox.Server
	groups string // of the user, as the frontend knew them when the connection was logged in
	// shows is the extensions that the connection may have on, or that the session has enabled. The former must be a subset
	// of the latter.
	shows extensions
}

// groupList makes a claim's groups.
func groupList(groups []string) string {
	return strings.Join(slices.Sorted(slices.Values(groups)), "\x00")
}

// place is that of one connection between two sessions. It is given before the first session's client is told that it is
// over, so that the next one finds it, and filled when the connection has been tidied.
type place struct {
	claim
	end   time.Time // until when it is of use
	taken bool      // by a session, which may still wait for it
	gone  bool      // nobody will take it
	timer *time.Timer
	ready chan struct{} // closed when so is final
	so    *backendConn  // nil: the connection was of no use
}

// warmPool is the connections that wait for the next sessions of their users.
type warmPool struct {
	log     *slog.Logger
	metrics *metrics

	mu      sync.Mutex
	keep    time.Duration          // 0: none
	places  map[mbox.Name][]*place // by claim.inbox
	count   map[mbox.Server]int
	crowded map[mbox.Server]time.Time // until when nothing is kept there
	closed  bool
}

func newWarmPool(keep time.Duration, log *slog.Logger, m *metrics) *warmPool {
	return &warmPool{keep: keep, log: log, metrics: m, places: make(map[mbox.Name][]*place), count: make(map[mbox.Server]int),
		crowded: make(map[mbox.Server]time.Time)}
}

// keepFor changes for how long connections are kept. Those that are there stay as long as they were to, but for 0 they are closed.
func (w *warmPool) keepFor(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.keep = d; d == 0 {
		w.dropAll("off", func(*place) bool { return true })
	}
}

// off reports whether none are kept.
func (w *warmPool) off() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.keep == 0
}

// reserve gives a place to a connection that was logged in at a time; nil if there is none. Who gets one must fill it.
func (w *warmPool) reserve(c claim, login time.Time, maxAge time.Duration) *place {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	end := login.Add(min(warmLives*w.keep, maxAge))
	why := ""
	switch {
	case w.closed || w.keep == 0:
		return nil
	case !now.Before(end):
		why = "old"
	case w.alike(c) >= warmForUser, w.count[c.server] >= warmForServer:
		why = "full"
	case now.Before(w.crowded[c.server]):
		why = "crowded"
	}
	if why != "" {
		w.metrics.cooled.WithLabelValues(why).Inc()
		return nil
	}
	if last := now.Add(w.keep); last.Before(end) {
		end = last
	}
	p := &place{claim: c, end: end, ready: make(chan struct{})}
	w.places[c.inbox] = append(w.places[c.inbox], p)
	w.count[c.server]++
	w.metrics.warm.WithLabelValues(string(c.server)).Inc()
	return p
}

// fill puts the connection into its place; nil says that it is of no use.
func (w *warmPool) fill(p *place, so *backendConn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer close(p.ready)
	switch {
	case so == nil:
		w.drop(p, "lost")
	case p.gone:
		so.Logout()
	default:
		if p.so = so; !p.taken {
			p.timer = time.AfterFunc(time.Until(p.end), func() {
				w.mu.Lock()
				defer w.mu.Unlock()
				w.drop(p, "expired")
			})
			so.Net.Pooled(func() bool {
				w.mu.Lock()
				defer w.mu.Unlock()
				idle := !p.taken && !p.gone
				w.drop(p, "crowded")
				return idle
			})
		}
	}
}

// has reports whether a connection with exactly the extensions of a claim is kept.
func (w *warmPool) has(c claim) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.alike(c) > 0
}

// wants reports whether a spare connection is of use: none is kept for the user, and the server is not crowded (see shed).
func (w *warmPool) wants(inbox mbox.Name, server mbox.Server) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.places[inbox]) == 0 && !time.Now().Before(w.crowded[server])
}

// take returns a connection for a session with a claim, nil if there is none. It prefers one with all the session's extensions.
// A connection of the user with another server or other groups will never fit, and is closed.
// A connection that is just being tidied is waited for, which takes tidyWithin at most.
func (w *warmPool) take(c claim) *backendConn {
	w.mu.Lock()
	var found *place
	for _, p := range slices.Clone(w.places[c.inbox]) {
		switch {
		case p.server != c.server:
			w.drop(p, "moved")
		case p.groups != c.groups:
			w.drop(p, "groups")
		case !time.Now().Before(p.end):
			w.drop(p, "expired")
		case p.shows&^c.shows != 0:
		case found == nil || p.shows > found.shows || p.shows == found.shows && p.so != nil:
			found = p
		}
	}
	if found != nil {
		found.taken = true
		w.remove(found)
	}
	w.mu.Unlock()
	if found == nil {
		return nil
	}
	<-found.ready
	so := found.so
	if so != nil && !so.In.Quiet() { // the server has hung up, or is about to
		so.Net.Close()
		so = nil
	}
	if so == nil {
		w.metrics.cooled.WithLabelValues("lost").Inc()
	}
	return so
}

// shed closes all connections to a server that lets others wait, and keeps none there for a while.
func (w *warmPool) shed(server mbox.Server) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.keep == 0 {
		return
	}
	w.crowded[server] = time.Now().Add(w.keep)
	n := w.dropAll("crowded", func(p *place) bool { return p.server == server })
	if n > 0 {
		w.log.Warn("backend is slow to greet: closing its cached connections; if it has reached maxchild, raise that or lower imap.warm_for",
			"backend", server, "closed", n)
	}
}

// moved hears of every change of the map: of a user whose INBOX is no longer where it was, nothing is kept.
func (w *warmPool) moved(e mbox.Entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range slices.Clone(w.places[e.Name]) {
		if e.State != mbox.Active || e.Location.Server() != p.server {
			w.drop(p, "moved")
		}
	}
}

// forget closes all, because nobody knows what has changed.
func (w *warmPool) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropAll("moved", func(*place) bool { return true })
}

// close closes all, and keeps no more.
func (w *warmPool) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.dropAll("shutdown", func(*place) bool { return true })
}

// The following need w.mu.

func (w *warmPool) alike(c claim) (n int) {
	for _, p := range w.places[c.inbox] {
		if p.claim == c {
			n++
		}
	}
	return n
}

func (w *warmPool) dropAll(why string, which func(*place) bool) (n int) {
	for _, list := range w.places {
		for _, p := range slices.Clone(list) {
			if which(p) {
				w.drop(p, why)
				n++
			}
		}
	}
	return n
}

// drop ends the stay of a connection that nobody has taken.
func (w *warmPool) drop(p *place, why string) {
	if p.taken || p.gone {
		return
	}
	p.gone = true
	w.remove(p)
	w.metrics.cooled.WithLabelValues(why).Inc()
	if p.so != nil {
		p.so.Logout()
	}
}

// remove takes a place off the books.
func (w *warmPool) remove(p *place) {
	list := slices.DeleteFunc(w.places[p.inbox], func(other *place) bool { return other == p })
	if len(list) == 0 {
		delete(w.places, p.inbox)
	} else {
		w.places[p.inbox] = list
	}
	if w.count[p.server]--; w.count[p.server] == 0 {
		delete(w.count, p.server)
	}
	w.metrics.warm.WithLabelValues(string(p.server)).Dec()
	if p.timer != nil {
		p.timer.Stop()
	}
}
