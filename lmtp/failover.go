package lmtp

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"murder/internal/backend"
	"murder/internal/locate"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// An MTA retries deferred mail after minutes, but an automatic failover takes seconds. So while one is expected, a delivery
// that has failed is held, and repeated once the replica has taken over or the backend works again. Each held delivery
// occupies a session of the MTA, so their number is limited.

// Failover says which mail is worth holding.
type Failover struct {
	// Wait returns how long a backend must be down before its replica takes over and accepts mail, or 0 if it will not.
	Wait func(mbox.Server) time.Duration
	// MaxHeld returns how many deliveries may be held when an MTA on this host, or on another, brings one more.
	MaxHeld func(local bool) int
}

const (
	// takeoverTime is added to Failover.Wait. It covers an election and a fence program that fails.
	takeoverTime = 40 * time.Second
	heldPoll     = 100 * time.Millisecond
	// A failing backend gets one probe in probeEvery, however many deliveries are held.
	probeEvery, probeLimit = time.Second, 2 * time.Second
)

// outage is what the deliveries to one failing backend share. The times count from started.
type outage struct {
	began  atomic.Int64 // 0 since the backend has last stored a message
	probed atomic.Int64
}

// heldRecipient waits for a failover.
type heldRecipient struct {
	result // what the MTA gets if the wait is in vain
	server mbox.Server
	until  time.Time
}

// failing reports whether a backend is known to take no mail.
func (s *Server) failing(server mbox.Server) bool {
	return s.cfg.Resolver.offLimits(server) || s.cfg.Backends.Failing(server, backend.LMTP) || s.pools.of(server).stalled()
}

// holdDeadline returns until when mail for a backend may be held. That is in the past unless a failover is expected.
func (s *Server) holdDeadline(server mbox.Server) time.Time {
	wait := s.cfg.Failover.Wait(server)
	if wait == 0 || !s.failing(server) {
		return time.Time{}
	}

	o := &s.pools.of(server).outage
	o.began.CompareAndSwap(0, int64(time.Since(started)))
	return started.Add(time.Duration(o.began.Load()) + wait + takeoverTime)
}

func (ss *session) maxHeld() int64 {
	return int64(ss.cfg.Failover.MaxHeld(!ss.peer.IsValid() || ss.peer.Addr().IsLoopback()))
}

// wouldHold reports whether RCPT should succeed although the recipient's backend takes no mail now.
func (ss *session) wouldHold(rc *recipient) bool {
	return ss.srv.held.Load() < ss.maxHeld() && time.Now().Before(ss.srv.holdDeadline(rc.route.Server))
}

// holdBack reports whether it has kept a recipient for awaitFailover, instead of the temporary failure rep.
func (d *delivery) holdBack(rc *recipient, rep reply) bool {
	server := rc.route.Server
	if rep.code != 451 || d.cfg.Failover.Wait(server) == 0 || rc.sent && !d.searchable() {
		return false
	}

	deadline := d.srv.holdDeadline(server)
	if deadline.IsZero() && rep.lines[0] == replyLost.lines[0] { // a crash of one process looks the same
		d.diagnosed.Do(func() { d.srv.probeBriefly(server) })
		deadline = d.srv.holdDeadline(server)
	}
	if !time.Now().Before(deadline) {
		return false
	}

	d.heldMu.Lock()
	defer d.heldMu.Unlock()
	if !d.counted && !d.count() {
		return false
	}
	d.held = append(d.held, heldRecipient{result{rc, rep}, server, deadline})
	return true
}

// count adds the delivery to the held ones, and reports whether the limit allows that.
func (d *delivery) count() bool {
	d.counted = d.srv.held.Add(1) <= d.session.maxHeld()
	if !d.counted {
		d.srv.held.Add(-1)
	}
	return d.counted
}

// awaitFailover settles the held recipients. No other work of the delivery runs when it is called, or returns.
func (d *delivery) awaitFailover() {
	if !d.counted {
		return
	}
	defer d.srv.held.Add(-1)
	d.srv.metrics.held.Inc()
	defer d.srv.metrics.held.Dec()
	d.log.Info("mail is held for an automatic failover", "backend", string(d.held[0].server), "rcpts", len(d.held))

	for len(d.held) > 0 {
		// The second half of the time is for the delivery itself.
		giveUp := !d.session.linger(d.ctx, heldPoll) || time.Since(d.began) > d.cfg.Limits.Handling/2
		if ready := d.release(giveUp); len(ready) > 0 {
			d.late(ready, mbox.UserID(d.tx.poster))
			d.work.Wait()
		}
		d.tell()
	}
}

// release returns the held recipients whose delivery can be repeated, and defers those who would wait in vain.
//
// A message that may be stored goes again only to another server, where it is searched for like an MTA's retry. At the
// same server, the first attempt could still be running.
func (d *delivery) release(giveUp bool) (ready []*recipient) {
	d.held = slices.DeleteFunc(d.held, func(h heldRecipient) bool {
		route, _ := d.cfg.Resolver.Peek(h.rcpt.address, mbox.UserID(d.tx.poster))
		moved := route.Status == Found && route.Server != h.server

		switch waiting := !moved && d.srv.failing(h.server); {
		case !giveUp && waiting && time.Now().Before(h.until):
			d.hasten(h)
			return false
		case giveUp || waiting || !moved && h.rcpt.sent:
			d.note(h.rcpt, h.reply)
		default:
			h.rcpt.settled = false
			ready = append(ready, h.rcpt)
		}
		return true
	})
	return ready
}

// hasten asks a running failover to switch a recipient first. Before that, it finds out whether the backend is back.
func (d *delivery) hasten(h heldRecipient) {
	if failover, ok := d.cfg.Resolver.cfg.Directory.(locate.Expediter); ok && d.cfg.Resolver.offLimits(h.server) {
		failover.Expedite(h.rcpt.route.Name)
		return
	}

	probed, now := &d.srv.pools.of(h.server).outage.probed, int64(time.Since(started))
	if last := probed.Load(); now-last >= int64(probeEvery) && probed.CompareAndSwap(last, now) {
		go d.srv.probeBriefly(h.server)
	}
}

func (s *Server) probeBriefly(server mbox.Server) {
	ctx, cancel := context.WithTimeout(s.ctx, probeLimit)
	defer cancel()
	_ = s.Probe(ctx, server) // Backends records the result
}

// linger pauses, and reports whether the client still waits for replies. One that has left sends the message again, and
// that copy would race with ours. A frontend that is stopping does not wait either.
func (ss *session) linger(ctx context.Context, pause time.Duration) bool {
	ss.mu.Lock()
	draining := ss.draining
	ss.mu.Unlock()
	if draining || !sleep.For(ctx, pause) || ss.sock.SetReadDeadline(time.Now().Add(time.Millisecond)) != nil {
		return false
	}

	_, err := ss.in.Peek(min(ss.in.Buffered()+1, ss.in.Size())) // a pipelined QUIT can be buffered
	return err == nil || errors.Is(err, os.ErrDeadlineExceeded)
}
