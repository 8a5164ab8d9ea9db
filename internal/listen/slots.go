package listen

import (
	"container/list"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"murder/internal/limit"
)

// Reasons why a connection is refused or closed.
var (
	ErrTotal   = errors.New("too many connections")
	ErrAddress = errors.New("too many connections from one address")
	ErrEvicted = errors.New("closed before its login, at the connection limit")
)

// LoginGrace is the Limits.Grace of the mail protocols.
const LoginGrace = 5 * time.Second

// minHeaderSlots lets a load balancer open many connections at once to a server with a low limit.
const minHeaderSlots = 1024

// Limits are a server's connection limits.
type Limits struct {
	Total int // 0 for no limit
	// PerAddress counts an IPv6 /64 as one address. Loopback is exempt, because it stands for many clients.
	PerAddress int // 0 for no limit
	// Grace is how long a login may take before any new connection can replace it. Without it, the clients of a
	// burst would evict each other before one has logged in.
	Grace time.Duration
}

// Slots applies Limits so that connections without a login cannot keep others out: at a limit, a new connection
// evicts one of them (see waiting.victim). It is safe for concurrent use, and each operation takes O(log n).
type Slots struct {
	limits  Limits
	log     *slog.Logger
	headers *Slots // for connections whose PROXY header has not arrived

	mu        sync.Mutex
	used      int
	byAddress map[netip.Addr]int // only where PerAddress applies
	waiting   waiting
	evictions int // since warned
	warned    time.Time
}

// Slot is the share of one connection. A nil *Slot belongs to a connection without limits.
type Slot struct {
	of    *Slots
	from  netip.Addr // as limit.Network returns it
	evict func()

	// Guarded by of.mu.
	released         bool
	address          *waitingPrefix // nil unless it can be evicted
	since            time.Time
	inAll, inAddress *list.Element
}

// NewSlots returns the slots of one server. log should name the protocol.
func NewSlots(limits Limits, log *slog.Logger) *Slots {
	return &Slots{
		limits: limits, log: log, byAddress: make(map[netip.Addr]int),
		headers: &Slots{limits: Limits{Total: max(limits.Total, minHeaderSlots)}, log: log},
	}
}

// Acquire admits a connection, or returns ErrTotal or ErrAddress. Unless Protect is called first, another goroutine may
// release the slot and call evict, which must close the connection without waiting for the client. With a nil evict,
// the slot is always protected.
func (s *Slots) Acquire(from netip.Addr, evict func()) (*Slot, error) {
	slot := &Slot{of: s, from: limit.Network(from), evict: evict}
	victim, err := s.insert(slot)
	if err != nil {
		return nil, err
	}
	if victim != nil {
		s.disconnect(victim)
	}
	return slot, nil
}

func (s *Slots) insert(slot *Slot) (victim *Slot, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	now, counted := time.Now(), s.countsAddress(slot.from)
	switch cutoff := now.Add(-s.limits.Grace); {
	case counted && s.byAddress[slot.from] >= s.limits.PerAddress:
		victim, err = s.waiting.overdueAt(slot.from, cutoff), ErrAddress
	case s.limits.Total > 0 && s.used >= s.limits.Total:
		victim, err = s.waiting.victim(slot.from, cutoff), ErrTotal
	}
	if victim != nil {
		s.remove(victim)
	} else if err != nil {
		return nil, err
	}

	s.used++
	if counted {
		s.byAddress[slot.from]++
	}
	if slot.evict != nil {
		s.waiting.add(slot, now)
	}
	return victim, nil
}

func (s *Slots) countsAddress(from netip.Addr) bool {
	return s.limits.PerAddress > 0 && from.IsValid() && !from.IsLoopback()
}

// remove needs s.mu.
func (s *Slots) remove(slot *Slot) {
	if slot.released {
		return
	}
	slot.released = true
	s.waiting.remove(slot)

	s.used--
	if s.countsAddress(slot.from) {
		s.byAddress[slot.from]--
		if s.byAddress[slot.from] == 0 {
			delete(s.byAddress, slot.from)
		}
	}
}

// disconnect closes an evicted connection, and logs that at most once a minute.
func (s *Slots) disconnect(victim *Slot) {
	victim.evict()

	s.mu.Lock()
	s.evictions++
	closed, due := s.evictions, time.Since(s.warned) >= time.Minute
	if due {
		s.evictions, s.warned = 0, time.Now()
	}
	s.mu.Unlock()

	if due {
		s.log.Warn("connection limit reached; closing connections without a login",
			"peer", victim.from.String(), "closed", closed)
	}
}

// budgeted is a listener that refuses clients while the process is short of file descriptors.
type budgeted interface {
	OnShortage(evict func(newcomer net.Addr) bool)
}

// ShareFiles lets ln evict connections as at the limit, if it has a budget of file descriptors that runs out first.
func (s *Slots) ShareFiles(ln net.Listener) {
	if b, ok := ln.(budgeted); ok {
		b.OnShortage(func(newcomer net.Addr) bool {
			from := limit.Network(AddrPort(newcomer).Addr())
			return s.evictFor(from) || s.headers.evictFor(from)
		})
	}
}

func (s *Slots) evictFor(from netip.Addr) bool {
	s.mu.Lock()
	victim := s.waiting.victim(from, time.Now().Add(-s.limits.Grace))
	if victim != nil {
		s.remove(victim)
	}
	s.mu.Unlock()

	if victim != nil {
		s.disconnect(victim)
	}
	return victim != nil
}

// Named returns the addresses of a new connection, from the PROXY header if it comes from a trusted proxy (see named).
// Connections that wait for a header have slots of their own: it is not yet known whom their client may evict.
func (s *Slots) Named(conn net.Conn, trusted []netip.Prefix) (peer, local netip.AddrPort, tls bool, err error) {
	var slot *Slot
	if proxy := AddrPort(conn.RemoteAddr()).Addr(); Trusts(trusted, proxy) {
		slot, err = s.headers.Acquire(proxy, func() { conn.Close() })
		if err != nil {
			return peer, local, false, err
		}
		defer slot.Release()
	}

	peer, local, tls, err = named(conn, trusted)
	if evicted := slot.Protect(); evicted != nil {
		err = evicted
	}
	return peer, local, tls, err
}

// Protect exempts a connection from eviction, once its client has authenticated. If it is too late for that, the error is
// ErrEvicted, and the caller must start no work for the client.
func (s *Slot) Protect() error {
	if s == nil {
		return nil
	}
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	if s.released {
		return ErrEvicted
	}
	s.of.waiting.remove(s)
	return nil
}

// Reset treats the connection as if it had just been accepted: it can be evicted, but as the last of its address.
func (s *Slot) Reset() {
	if s == nil || s.evict == nil {
		return
	}
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	if !s.released {
		s.of.waiting.add(s, time.Now())
	}
}

// Release frees the slot. It may be called again, and after an eviction.
func (s *Slot) Release() {
	if s == nil {
		return
	}
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	s.of.remove(s)
}

type slotKey struct{}

// WithSlot returns a context for Protect, for servers that check credentials far from where they accept connections.
func WithSlot(ctx context.Context, slot *Slot) context.Context {
	return context.WithValue(ctx, slotKey{}, slot)
}

// Protect calls Slot.Protect for the connection of ctx, if it has one.
func Protect(ctx context.Context) error {
	slot, _ := ctx.Value(slotKey{}).(*Slot)
	return slot.Protect()
}
