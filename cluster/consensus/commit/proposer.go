package commit

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	defaultDeadline = 10 * time.Second
	admissionWait   = 2 * time.Second
	// maxUnsettled is how far sequence numbers may be ahead of the oldest one without an answer: the
	// state machine remembers that many decisions of each process.
	maxUnsettled  = 4096
	MaxUnit       = 256
	maxUnitOctets = 128 << 10
)

// Proposer numbers the commands of this process, so that one that is sent twice happens once. The
// numbers belong to an incarnation, which the process registers in the log.
type Proposer struct {
	node  string
	nonce string
	// Submit makes one attempt with a unit.
	Submit Submitter
	// Pause waits a little after a failed attempt, or until there is a leader.
	Pause           func(ctx context.Context, failures int) error
	Retry, Repeated func() // count, for metrics

	registering chan struct{} // capacity 1: a lock that can be given up

	mu          sync.Mutex
	id          uint64
	incarnation uint64
	next        uint64
	open        []*span // in order of number, the first is unsettled
	settled     chan struct{}

	queue admission
}

// Submitter makes one attempt with a unit.
type Submitter func(ctx context.Context, u *Unit) ([]fsm.Result, uint64, error)

// span is a run of sequence numbers given to one unit.
type span struct {
	proposer, incarnation uint64
	first, n              uint64
	settled               bool
}

func NewProposer(node string) *Proposer {
	return &Proposer{
		node: node, nonce: rand.Text(), registering: make(chan struct{}, 1), settled: make(chan struct{}),
		queue: admission{freed: make(chan struct{})},
	}
}

// Do proposes commands as one unit and returns their results and the index of their entry. They are
// sent until an answer comes or ctx ends. The error is mbox.ErrUnavailable if nothing can have
// happened, mbox.ErrUnknownOutcome if something may have, or a refusal.
func (p *Proposer) Do(ctx context.Context, flow string, cmds ...fsm.Command) ([]fsm.Result, uint64, error) {
	size := sizeOf(cmds)
	if err := p.queue.enter(ctx, len(cmds), size); err != nil {
		return nil, 0, err
	}
	defer p.queue.leave(len(cmds), size)

	for {
		if err := p.register(ctx); err != nil {
			return nil, 0, giveUp(false, err)
		}
		s, err := p.begin(ctx, len(cmds))
		if err != nil {
			return nil, 0, giveUp(false, err)
		}
		if s == nil {
			continue // another unit has just found out that the registration is gone
		}
		results, index, maybe, err := p.send(ctx, s, flow, cmds)
		p.settle(s)
		if err != nil {
			return nil, 0, giveUp(maybe, err)
		}
		if !forgotten(results) {
			return results, index, nil
		}
		// The state machine has forgotten this incarnation: this process was silent for long. This
		// attempt has not been applied, but one whose answer was lost may have been.
		p.forget(s)
		if maybe {
			return nil, 0, mbox.ErrUnknownOutcome
		}
	}
}

// send repeats a unit under the same numbers. maybe reports that an attempt before the last may have
// been applied.
func (p *Proposer) send(ctx context.Context, s *span, flow string, cmds []fsm.Command) (results []fsm.Result, index uint64, maybe bool, err error) {
	for failures := 0; ; failures++ {
		results, index, err = p.Submit(ctx, NewUnit(flow, p.envelopes(s, cmds)...))
		if err == nil {
			if len(results) > 0 && results[0].Repeat {
				p.Repeated()
			}
			return results, index, maybe, nil
		}
		switch outcome.ClassOf(err) {
		case outcome.ClassRefused:
			return nil, 0, maybe, err
		case outcome.ClassUnknown:
			maybe = true
		}
		if perr := p.Pause(ctx, failures); perr != nil {
			return nil, 0, maybe, err
		}
		p.Retry()
	}
}

func (p *Proposer) envelopes(s *span, cmds []fsm.Command) []fsm.Envelope {
	low := p.LowWater()
	out := make([]fsm.Envelope, len(cmds))
	for i, c := range cmds {
		out[i] = fsm.Envelope{
			Proposer: s.proposer, Incarnation: s.incarnation,
			Sequence: s.first + uint64(i), LowWater: min(low, s.first),
			Command: c,
		}
	}
	return out
}

// giveUp turns what a caller may not see into what it may.
func giveUp(uncertain bool, err error) error {
	var f *outcome.Failure
	switch {
	case uncertain:
		return mbox.ErrUnknownOutcome
	case errors.As(err, &f) && f.Class == outcome.ClassRefused:
		return err
	default:
		return fmt.Errorf("%w (%v)", mbox.ErrUnavailable, err)
	}
}

// forgotten reports that the state machine did not know the incarnation any more.
func forgotten(results []fsm.Result) bool {
	return len(results) > 0 && results[0].Outcome == mbox.NotProcessed && !results[0].Repeat
}

// register gets this process its numbers. It may be repeated: the nonce makes it one registration.
func (p *Proposer) register(ctx context.Context) error {
	select {
	case p.registering <- struct{}{}:
		defer func() { <-p.registering }()
	case <-ctx.Done():
		return ctx.Err()
	}
	p.mu.Lock()
	known := p.incarnation != 0
	nonce := p.nonce
	p.mu.Unlock()
	if known {
		return nil
	}
	cmd := fsm.Envelope{Command: fsm.RegisterProposer{NodeID: p.node, Nonce: nonce}}
	for failures := 0; ; failures++ {
		results, _, err := p.Submit(ctx, NewUnit("", cmd))
		if err == nil {
			if r := results[0]; r.Refusal != fsm.NotRefused || r.Incarnation == 0 {
				return outcome.Refuse("node %s cannot register as a writer: %s: is it still a member of the cluster?", p.node, r.Refusal)
			}
			p.mu.Lock()
			p.id, p.incarnation, p.next = results[0].Proposer, results[0].Incarnation, 1
			p.open = nil
			p.mu.Unlock()
			return nil
		}
		if outcome.ClassOf(err) == outcome.ClassRefused {
			return err
		}
		if perr := p.Pause(ctx, failures); perr != nil {
			return err
		}
	}
}

// forget drops a registration that the state machine has dropped. Another unit may have registered anew by
// now: after a long silence with another proposer number and the same incarnation, the first.
func (p *Proposer) forget(s *span) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.id == s.proposer && p.incarnation == s.incarnation {
		p.incarnation, p.nonce = 0, rand.Text()
	}
}

// begin takes the next numbers, when the oldest open ones are not too far back. It returns nil if this
// process is not registered.
func (p *Proposer) begin(ctx context.Context, n int) (*span, error) {
	for {
		p.mu.Lock()
		if p.incarnation == 0 {
			p.mu.Unlock()
			return nil, nil
		}
		if len(p.open) == 0 || p.next+uint64(n)-p.open[0].first <= maxUnsettled {
			s := &span{proposer: p.id, incarnation: p.incarnation, first: p.next, n: uint64(n)}
			p.next += uint64(n)
			p.open = append(p.open, s)
			p.mu.Unlock()
			return s, nil
		}
		settled := p.settled
		p.mu.Unlock()
		select {
		case <-settled:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// settle says that no attempt with these numbers will be made any more.
func (p *Proposer) settle(s *span) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.settled = true
	for len(p.open) > 0 && p.open[0].settled {
		p.open = p.open[1:]
	}
	close(p.settled)
	p.settled = make(chan struct{})
}

func (p *Proposer) LowWater() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.open) > 0 {
		return p.open[0].first
	}
	return p.next
}

// UnitLen is how many of the first writes go into one unit: a run of one session, within the limits.
// Marks are a command of their own, and share no unit with other writes.
func UnitLen(writes []mbox.Write) int {
	size := 0
	for i := range writes {
		size += sizeOfWrite(&writes[i])
		if i > 0 && (i == MaxUnit || size > maxUnitOctets || writes[i].By.ID != writes[0].By.ID || writes[i].Kind.IsMark() != writes[0].Kind.IsMark()) {
			return i
		}
	}
	return len(writes)
}

func WithDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, defaultDeadline)
}
