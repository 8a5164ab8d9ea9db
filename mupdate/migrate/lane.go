package migrate

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"murder/mupdate"
)

// lane is a connection that carries one command after the other. A command whose caller has gone stays on it until it is
// answered.
type lane struct {
	free   chan struct{} // has a token while nobody uses the connection
	client *mupdate.Client

	mu        sync.Mutex
	stuck     bool // what is on its way has lost its caller
	connected bool
}

func newLane() *lane {
	l := &lane{free: make(chan struct{}, 1)}
	l.free <- struct{}{}
	return l
}

func (l *lane) drop() {
	if l.client != nil {
		l.client.Close()
		l.carry(nil)
	}
}

// carry makes c the connection of the lane, or leaves it without one.
func (l *lane) carry(c *mupdate.Client) {
	l.client = c
	l.mu.Lock()
	defer l.mu.Unlock()
	l.connected = c != nil
}

// allow is how long a step may take that takes a while by itself: the lane may have to connect first.
func (l *lane) allow(limit time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.connected {
		limit += connectTime
	}
	return limit
}

// job is one use of a lane. Once sent, what it asks for may come true; before that its caller can take it back.
type job struct {
	over  bool      // of the lane's mu
	until time.Time // then its caller leaves, who may not have run yet in a process that stood still

	mu         sync.Mutex
	sent, left bool
}

// send is called right before something is sent that changes the map; false says that nobody waits for it any more.
func (j *job) send() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.left = j.left || time.Now().After(j.until)
	j.sent = j.sent || !j.left
	return !j.left
}

func (j *job) abandoned() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.left
}

func (j *job) wasSent() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.sent
}

var (
	errLeft  = errors.New("the request was cancelled")
	errStuck = errors.New("an earlier command has not completed")
)

type step[T any] func(c *mupdate.Client, j *job) (T, error)

// use runs a step on a lane for at most a time. If patient, an earlier command that is late is waited for. An error that
// is mbox.ErrUnavailable says that the master has not got the write, mbox.ErrUnknownOutcome that it may have.
func use[T any](ctx context.Context, m *Master, l *lane, limit time.Duration, patient bool, do step[T]) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var none T
	late := fmt.Errorf("the old MUPDATE master %s has not responded for %v", m.address(), limit)
	l.mu.Lock()
	stuck := l.stuck
	l.mu.Unlock()
	if stuck && !patient {
		return none, unavailable(fmt.Errorf("the old MUPDATE master %s does not respond: %w", m.address(), errStuck))
	}
	select {
	case <-l.free:
	case <-ctx.Done():
		return none, unavailable(late)
	case <-m.ctx.Done():
		return none, unavailable(m.ctx.Err())
	}
	type result struct {
		value T
		err   error
	}
	until, _ := ctx.Deadline()
	done, j := make(chan result, 1), &job{until: until}
	m.tasks.Go(func() {
		value, err := run(m, l, j, do)
		l.mu.Lock()
		j.over, l.stuck = true, false
		l.mu.Unlock()
		l.free <- struct{}{}
		done <- result{value, err}
	})
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		select {
		case r := <-done:
			return r.value, r.err
		default:
		}
	}
	l.mu.Lock()
	l.stuck = !j.over
	l.mu.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.left = true; j.sent {
		return none, unknown(late)
	}
	return none, unavailable(late)
}

// attempts are how often a step is begun anew because its connection broke: the master has crashed, or was restarted.
const attempts = 3

// run carries a step out, on a new connection where there is none. Every step can be repeated.
func run[T any](m *Master, l *lane, j *job, do step[T]) (value T, err error) {
	for range attempts {
		if l.client == nil {
			var c *mupdate.Client
			if c, err = m.reach(); err != nil {
				break
			}
			c.DeliverWithin(travelTime)
			l.carry(c)
		}
		stop := m.guard(l.client)
		value, err = do(l.client, j)
		stop()
		var refusal *mupdate.ResponseError
		if err == nil || errors.As(err, &refusal) && refusal.Status != "BYE" {
			return value, err
		}
		if errors.Is(err, errLeft) {
			break
		}
		l.drop()
		if j.abandoned() || m.ctx.Err() != nil {
			break
		}
	}
	if err != nil && j.wasSent() {
		return value, unknown(err)
	}
	return value, unavailable(err)
}

// reach connects. A master that refuses is not asked again, one that is silent for as long as it takes: it may hang.
func (m *Master) reach() (*mupdate.Client, error) {
	for {
		c, err := m.dial(m.ctx, dumpTime)
		if err == nil || errors.Is(err, errRefused) || m.ctx.Err() != nil {
			return c, err
		}
		select {
		case <-m.ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}
