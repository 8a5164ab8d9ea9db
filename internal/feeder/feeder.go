// Package feeder replicates a backend's sync log with several sync_client processes, the lanes, and tells the relay when a user's
// changes have reached the replica. It runs as Cyrus's user, while the relay asks for it.
//
// It takes the log from Cyrus's own sync_client (synclog.go). Package queue divides the entries into batches, each of which a lane
// replicates (lane.go). barriers.go responds to the relay. Any failure that is not one batch's gives the log back.
package feeder

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/feeder/queue"
	"murder/internal/mbox"
)

const (
	// pollEvery is how often the log is read while no barrier asks for it. Cyrus's own sync_client sleeps as long.
	pollEvery = 100 * time.Millisecond
	// idleCompaction spaces out the truncation of a log that is all confirmed.
	idleCompaction = time.Second
	// laneLife ends the lanes of a peak. It is below the ten minutes after which sync_client reconnects (sync_client.c, main).
	laneLife = 5 * time.Minute
	// loginLimit includes the relay's login at the replica.
	loginLimit = time.Minute
)

// Server describes the Cyrus server on this host.
type Server struct {
	Dir       string // of the sync log
	Namespace mbox.Namespace

	Agent          string // the address in sync_host and sync_port
	Name, Password string

	// Client returns the rolling sync_client that Cyrus's master runs.
	Client func() (Client, error)
	// StopClient kills that process, and returns when it has exited.
	StopClient func() error
}

// Client is how sync_client is started.
type Client struct {
	Path      string
	Args, Env []string
}

func (s Server) dial(ctx context.Context, role csync.Role) (*csync.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, loginLimit)
	defer cancel()
	return csync.DialAgent(ctx, s.Agent, role, s.Name, s.Password)
}

// feeder is the state of one connection to the relay.
type feeder struct {
	Server
	client  Client
	logger  *slog.Logger
	control *csync.Control[csync.Order, csync.Report]
	uploads uploads

	ctx     context.Context
	fail    context.CancelCauseFunc
	running sync.WaitGroup

	mu       sync.Mutex
	log      *syncLog
	queue    *queue.Queue
	waiters  []waiter
	idle     []*lane
	lanes    int // counts those started
	starting bool
	garbled  bool

	busy            map[*lane][]mbox.UserID // see blocked.go
	reportedBlocked time.Time
}

// Run returns when its connection to the relay ends. It reports whether the relay has asked it to start.
func Run(ctx context.Context, s Server, logger *slog.Logger) (started bool, _ error) {
	conn, err := s.dial(ctx, csync.Role{Kind: csync.RoleFeeder})
	if err != nil {
		return false, err
	}

	f := &feeder{Server: s, logger: logger, control: csync.NewControl[csync.Order, csync.Report](conn), queue: queue.New(csync.MarkerUser)}
	f.busy = map[*lane][]mbox.UserID{}
	f.ctx, f.fail = context.WithCancelCause(ctx)
	context.AfterFunc(f.ctx, func() { conn.Close() })
	for f.ctx.Err() == nil {
		order, err := f.control.Receive()
		switch {
		case err != nil:
			f.fail(fmt.Errorf("the relay: %w", err))
		case order.Start && !started:
			started, f.Namespace.NonMail = true, order.NonMail
			f.running.Go(f.feed)
		case order.ID != 0:
			f.step(func() { f.addWaiter(order) })
		default:
			f.report(csync.Report{})
		}
	}

	f.running.Wait()
	return started, errors.Join(context.Cause(f.ctx), f.release())
}

func (f *feeder) report(r csync.Report) {
	if err := f.control.Send(r); err != nil {
		f.fail(fmt.Errorf("the relay: %w", err))
	}
}

func (f *feeder) feed() {
	if err := f.takeOver(); err != nil {
		f.fail(err)
		return
	}
	f.logger.Info("replicating in lanes")
	f.report(csync.Report{Started: true})

	for tick, compacted := time.Tick(pollEvery), time.Now(); ; {
		select {
		case <-tick:
		case <-f.ctx.Done():
			return
		}

		f.step(func() {
			f.retireLanes()
			f.reportBlocked(time.Now())
			idle := !f.queue.Pending(nil, f.queue.Position()) && time.Since(compacted) > idleCompaction
			if !f.log.wantsCompaction(idle) {
				return
			}
			compacted = time.Now()
			if err := f.log.compact(f.take, f.queue.Lines); err != nil {
				f.fail(err)
			}
		})
	}
}

// takeOver leaves Cyrus's own sync_client alone until a lane has worked.
func (f *feeder) takeOver() (err error) {
	if f.client, err = f.Client(); err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(f.Dir, 0o755), removeChannels(f.Dir)); err != nil {
		return err
	}
	if err := f.addLane(); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.log, err = takeLog(f.Dir, f.StopClient, f.take)
	return err
}

func (f *feeder) release() error {
	for _, l := range f.idle {
		f.running.Go(l.close)
	}
	f.running.Wait()

	if f.log == nil {
		return nil
	}
	return f.log.release(f.take, f.queue.Lines)
}

// step reads the log to its end, makes a change, and then acts on the new state.
func (f *feeder) step(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.log == nil {
		f.fail(errors.New("the relay has sent a barrier too early"))
	} else if err := f.log.log.readLines(f.take); err != nil {
		f.fail(err)
	}
	if f.ctx.Err() != nil {
		return
	}

	change()
	f.respond()
	f.dispatch()
}

// dispatch gives work only to lanes that are ready, and starts one at a time while none is. A start costs more than a batch.
func (f *feeder) dispatch() {
	for len(f.idle) > 0 {
		b, due := f.queue.Next(time.Now())
		if !due {
			return
		}

		var l *lane
		if last := len(f.idle) - 1; !b.Retry {
			l, f.idle = f.idle[last], f.idle[:last]
		}
		f.running.Go(func() { f.runBatch(b, l) })
	}

	if !f.starting && !f.queue.Full() {
		f.starting = true
		f.running.Go(func() {
			if err := f.addLane(); err != nil {
				f.fail(err)
			}
			f.step(func() { f.starting = false })
		})
	}
}

func (f *feeder) addLane() error {
	l, err := f.startLane(queue.Batch{})
	if err != nil {
		return err
	}
	_, err = l.replicate(f.ctx, queue.Batch{})

	f.mu.Lock()
	defer f.mu.Unlock()
	f.idle = append(f.idle, l) // release closes it
	return err
}

// take adds a line of the log.
func (f *feeder) take(line string) {
	e, err := queue.Parse(line, f.Namespace)
	switch {
	case line == "", e.Owners[0] == cyrusadmin.BarrierUser: // of the relay's barriers without a feeder
	case err != nil:
		f.logger.Warn("skipping a line of the sync log; check that its disk is not full", "err", err)
		f.garbled = true
	default:
		f.queue.Add(e, time.Now())
	}
}

// runBatch starts a lane if l is nil. A retry has one of its own, because the relay repairs what fails in successive sessions.
func (f *feeder) runBatch(b queue.Batch, l *lane) {
	if l == nil {
		var err error
		if l, err = f.startLane(b); err != nil {
			f.fail(err)
			return
		}
	}

	done := f.watch(l, b.Owners)
	refused, err := l.replicate(f.ctx, b)
	done()
	if err != nil && b.Retry && f.ctx.Err() == nil {
		f.logger.Debug("a batch has failed again", "owners", b.Owners, "err", err)
	}

	kept := false
	f.step(func() {
		// Cyrus ignores some refusals. If one remains in a retry, the relay decides what it means.
		succeeded := err == nil && (len(refused) == 0 || b.Retry)
		if succeeded && len(refused) > 0 {
			f.report(csync.Report{Dropped: refused})
		}
		f.queue.Finish(b, succeeded, time.Now())

		kept = succeeded && !b.Retry && time.Since(l.started) < laneLife
		if kept {
			f.idle = append(f.idle, l)
		}
	})
	if !kept {
		l.close()
	}
}

func (f *feeder) startLane(b queue.Batch) (*lane, error) {
	role := csync.Role{Kind: csync.RoleLane}
	if b.Retry {
		role = csync.Role{Kind: csync.RoleRetry, Owner: b.Owners[0]}
	}
	relay, err := f.dial(f.ctx, role)
	if err != nil {
		return nil, err
	}

	f.mu.Lock()
	f.lanes++
	number := f.lanes
	f.mu.Unlock()

	p, err := startProcess(f.ctx, f.client, f.Dir, number, b.Lines)
	if err != nil {
		relay.Close()
		return nil, err
	}
	return newLane(p, relay, &f.uploads, !b.Retry), nil
}

func (f *feeder) retireLanes() {
	f.idle = slices.DeleteFunc(f.idle, func(l *lane) bool {
		old := time.Since(l.started) >= laneLife
		if old {
			f.running.Go(l.close)
		}
		return old
	})
}
