package relay

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// A backend's feeder (package feeder) stays connected to one relay, which starts it for a synchronous pair. Barriers then go over
// that connection (barrier_feeder.go), and the changes over its lanes (lanes.go). Without one, they go through the sync log.

// maxClosing limits the calls of Config.CloseBlocking for one feeder. It is more than a report each second causes.
const maxClosing = 32

var errNoFeeder = errors.New("the feeder's connection has ended")

// feederConn is the connection of a backend's feeder.
type feederConn struct {
	control *csync.Control[csync.Report, csync.Order]
	ended   <-chan struct{}

	mu      sync.Mutex
	last    uint64
	waiting map[uint64]chan csync.Report
}

func needsFeeder(v *fsm.View, backend mbox.Server) bool {
	_, active := Target(v, backend)
	return active && v.SyncMode(backend) != fsm.SyncOff && v.ClusterVersion() >= fsm.Version8
}

// admitFeeder serves an authenticated feeder. Until that is needed, it does not count as a session of its backend.
func (s *Service) admitFeeder(c *session, login *csync.Login) {
	c.admitted.Store(true)
	conn, err := login.Admit()
	if err != nil {
		return
	}

	f := &feederConn{control: csync.NewControl[csync.Report, csync.Order](conn), ended: c.ctx.Done(), waiting: map[uint64]chan csync.Report{}}
	var reader sync.WaitGroup
	defer reader.Wait()
	defer c.cut(io.EOF)
	reader.Go(func() { c.cut(c.readReports(f)) })

	for !needsFeeder(s.host.State(), c.backend) {
		if !f.heartbeat(c.ctx) {
			return
		}
	}

	if err := s.enter(c, login.Agent); err != nil {
		return // Cyrus's own sync_client meets the same, and that is reported
	}
	defer s.forget(c)
	if replica, err := s.connect(c); err == nil {
		c.feed(f, replica)
	}
}

func (f *feederConn) heartbeat(ctx context.Context) (alive bool) {
	return f.control.Send(csync.Order{}) == nil && sleep.For(ctx, csync.Heartbeat)
}

// feed keeps an idle connection to the replica, so that barriers fail when that does, although no change is on its way.
func (c *session) feed(f *feederConn, replica *csync.Replica) {
	defer replica.Close()
	context.AfterFunc(c.ctx, func() { abort(replica.Socket) })
	if err := f.control.Send(csync.Order{Start: true, NonMail: c.admin.Namespace().NonMail}); err != nil {
		return
	}
	c.relaying.Store(true)

	for f.heartbeat(c.ctx) && needsFeeder(c.host.State(), c.backend) {
		c.dialogue.sent([]byte("NOOP\r\n"), time.Now()) // for checkSilence
		if err := replica.Noop(); err != nil {
			return
		}
		c.dialogue.answered()
	}
}

func (c *session) readReports(f *feederConn) error {
	b := c.barriersOf(c.backend)
	defer b.dropFeeder(f)

	// One node that does not respond must delay neither barriers nor the next report.
	var closing errgroup.Group
	closing.SetLimit(maxClosing)
	ctx, cancel := context.WithCancel(c.ctx)
	defer func() { cancel(); _ = closing.Wait() }() // they return no errors

	for {
		r, err := f.control.Receive()
		if err != nil {
			return err
		}

		switch {
		case r.ID != 0:
			f.deliver(r)
		case r.Started:
			b.update(func() { b.feeder = f })
		case r.Garbled:
			b.update(func() { b.suspected.addLost(unwritableLog) })
		case len(r.Dropped) > 0:
			b.update(func() { b.suspected.addDropped(r.Dropped) })
		case len(r.Blocked) > 0:
			closing.TryGo(func() error { c.cfg.CloseBlocking(ctx, c.backend, r.Blocked); return nil })
		}
	}
}

// addDropped has the next barrier compare a mailbox. Nothing compares the other changes.
func (s *suspicions) addDropped(list []csync.Request) {
	for _, r := range list {
		if r.Mailbox != "" && r.User == "" && !(&failure{Request: r}).isQuota() {
			s.addRefused(mbox.Name(r.Mailbox))
		} else {
			s.addLost("its replica has refused " + admin.Printable(describe(r)) + ", and Cyrus has not retried that")
		}
	}
}

func (f *feederConn) deliver(r csync.Report) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if result, ok := f.waiting[r.ID]; ok {
		result <- r
		delete(f.waiting, r.ID)
	}
}

// call returns the report of a barrier.
func (f *feederConn) call(ctx context.Context, o csync.Order) (csync.Report, error) {
	result := make(chan csync.Report, 1)
	f.mu.Lock()
	f.last++
	o.ID, f.waiting[f.last] = f.last, result
	f.mu.Unlock()
	defer f.deliver(csync.Report{ID: o.ID})

	if err := f.control.Send(o); err != nil {
		return csync.Report{}, errors.Join(errLate, err)
	}
	select {
	case r := <-result:
		return r, nil
	case <-f.ended:
		return csync.Report{}, errNoFeeder
	case <-ctx.Done():
		return csync.Report{}, errLate
	}
}
