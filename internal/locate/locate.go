// Package locate finds the backend of a mailbox, for every protocol.
//
// An active mailbox is served from the local map. Every other result could be stale, so it is reported only after a read
// barrier: a mailbox that was just created through another node is never reported as not found.
//
// Each protocol chooses its own timeouts and replies. It must treat every Status that it does not handle by name as a
// temporary failure, so that a new status in In needs no change there.
package locate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"murder/internal/mbox"
)

// Status is the outcome of a lookup.
type Status uint8

const (
	Unavailable Status = iota // temporary failure; Result.Err has the cause
	Found                     // the mailbox is active
	NotFound                  // the map has no such mailbox
	Creating                  // the name is reserved for a new mailbox
	Moving                    // the mailbox is being transferred to another backend
	Missing                   // the backend lacks the mailbox, or may have another in its place; a temporary failure
	Fenced                    // a failover has taken the backend out of service; a temporary failure
)

// Result is what a lookup returns.
type Result struct {
	Status Status
	Entry  mbox.Entry // zero if the map has no record or could not be read
	// Err is set for Unavailable and for any other status that a protocol need not know. It wraps mbox.ErrUnavailable.
	Err error
	// Held is set with Moving while a move keeps clients away from the mailbox (see hold.go). The record may be absent.
	Held bool
}

// Server returns the backend that the record names, "" if there is no record.
func (r Result) Server() mbox.Server { return r.Entry.Location.Server() }

// In looks a name up in one view of the map, without a barrier. It alone decides what a record means for routing.
func In(v mbox.View, name mbox.Name) Result {
	e, ok := v.Get(name)
	switch {
	case Held(v, name):
		return Result{Status: Moving, Entry: e, Held: true}
	case !ok || e.State == mbox.Absent:
		return Result{Status: NotFound}
	case IsFenced(v, e.Location.Server()):
		return Result{Status: Fenced, Entry: e, Err: ErrFenced}
	case e.Missing:
		return Result{Status: Missing, Entry: e, Err: ErrMissing}
	case OwnerInDoubt(v, name):
		return Result{Status: Missing, Entry: e, Err: ErrOwnerInDoubt}
	case e.State == mbox.Active:
		return Result{Status: Found, Entry: e}
	case e.Transfer:
		return Result{Status: Moving, Entry: e}
	}
	return Result{Status: Creating, Entry: e}
}

// Unconfirmed reports whether a name that the map lacks may have a mailbox all the same: the backends have not been read
// since the map was created or restored, or the inbox was deleted a moment ago. Nothing irreversible may follow from its
// absence then, such as a bounce or a second inbox.
func Unconfirmed(v mbox.View, name mbox.Name) bool {
	u, knows := v.(unconfirmedView)
	return knows && In(v, name).Status == NotFound && u.Unconfirmed(name, time.Now().Unix())
}

// OwnerInDoubt reports whether a restore may have brought back the mailbox of an earlier owner of the login name.
func OwnerInDoubt(v mbox.View, name mbox.Name) bool {
	o, knows := v.(ownerView)
	return knows && o.OwnerInDoubt(name)
}

// ErrOwnerInDoubt is the Err of such a mailbox. It wraps ErrMissing.
var ErrOwnerInDoubt = fmt.Errorf("%w, or unverified: its name has had another owner", ErrMissing)

// ErrMissing is the Err of a missing mailbox. It wraps mbox.ErrUnavailable.
var ErrMissing error = missingError{}

type missingError struct{}

func (missingError) Error() string { return "the mailbox is missing on its backend" }
func (missingError) Unwrap() error { return mbox.ErrUnavailable }

// Directory is the mailbox map. *cluster.Node satisfies it.
type Directory interface {
	// View returns the local map.
	View() mbox.View
	// Barrier returns once View shows everything that was committed before the call.
	Barrier(ctx context.Context) (uint64, error)
}

// Locator looks mailboxes up. It is a small value with no state of its own, and safe for concurrent use.
type Locator struct {
	Directory Directory     // required
	Timeout   time.Duration // for a barrier; 0 leaves it to the context
	Limiter   *Limiter      // if set, barriers are batched

	// Changed returns a channel that is closed at the next change of the map. If it is set, a lookup waits up to
	// MoveWait for a mailbox that is being moved.
	Changed  func() <-chan struct{}
	MoveWait time.Duration

	// GiveUp, if set, ends the wait for a held or fenced mailbox early by returning true.
	GiveUp func() bool
}

// Find returns an active mailbox from the local map, and otherwise does what Confirm does.
func (l Locator) Find(ctx context.Context, name mbox.Name) Result { return l.find(ctx, name, false) }

// Confirm looks a mailbox up after a barrier. Use it when a backend contradicts the local map.
func (l Locator) Confirm(ctx context.Context, name mbox.Name) Result { return l.find(ctx, name, true) }

func (l Locator) find(ctx context.Context, name mbox.Name, confirm bool) Result {
	r := l.lookUp(ctx, name, confirm)
	if r.Held && l.AwaitRelease(ctx, name, SessionWait) || r.Status == Fenced && l.AwaitFailover(ctx, name) {
		r = l.lookUp(ctx, name, confirm)
	}
	return r
}

func (l Locator) lookUp(ctx context.Context, name mbox.Name, confirm bool) (r Result) {
	err := l.Read(ctx, func(v mbox.View) bool {
		r = In(v, name)
		return r.Status == Found && !confirm || r.Held
	})
	switch {
	case err != nil:
		return Result{Status: Unavailable, Err: err}
	case r.Held:
	case r.Status == Moving && l.Changed != nil:
		return l.awaitMove(ctx, name)
	}
	return r
}

// Read is Find for a lookup that involves several names, such as an address with a catch-all. It calls look with the
// local map and, unless look accepts what it found there, again after a barrier. An error wraps mbox.ErrUnavailable.
func (l Locator) Read(ctx context.Context, look func(mbox.View) (accept bool)) error {
	if look(l.Directory.View()) {
		return nil
	}
	if err := l.barrier(ctx); errors.Is(err, mbox.ErrUnavailable) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", mbox.ErrUnavailable, err)
	}
	look(l.Directory.View())
	return nil
}

func (l Locator) barrier(ctx context.Context) error {
	if l.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.Timeout)
		defer cancel()
	}
	if l.Limiter != nil {
		return l.Limiter.wait(ctx)
	}
	_, err := l.Directory.Barrier(ctx)
	return err
}

// awaitMove waits until a name is no longer reserved.
func (l Locator) awaitMove(ctx context.Context, name mbox.Name) Result {
	ctx, cancel := context.WithTimeout(ctx, l.MoveWait)
	defer cancel()
	for {
		changed := l.Changed() // before the lookup, so that no change is missed
		r := In(l.Directory.View(), name)
		// A name that is reserved again before it is activated is still on its way.
		if r.Held || r.Status != Moving && r.Status != Creating {
			return r
		}
		select {
		case <-changed:
		case <-ctx.Done():
			r.Status = Moving
			return r
		}
	}
}
