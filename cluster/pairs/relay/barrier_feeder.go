package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/internal/csync"
	"murder/internal/mbox"
)

const (
	// reportMargin lets the cause of a late barrier reach its caller.
	reportMargin = 500 * time.Millisecond
	// filingAfter is how long a delivery waits for mail in other users' folders, before the recipient's script is read.
	filingAfter = 100 * time.Millisecond
)

// StalledError is a barrier that waits for a few users whose changes are slow or fail. Those of the others are replicated.
type StalledError struct {
	Owners []mbox.UserID // "" stands for the shared mailboxes
}

func (e *StalledError) Error() string {
	var names []string
	for _, owner := range e.Owners {
		names = append(names, describeOwner(owner))
	}
	return fmt.Sprintf("the replica has not received the latest changes of %s", admin.Few(names))
}

func describeOwner(owner mbox.UserID) string {
	if owner == "" {
		return "the shared mailboxes"
	}
	return fmt.Sprintf("user %.200q", owner)
}

// pass returns when the replica has all that the backend had logged before the call for the owners of stored, or for everyone.
// It returns the mail that this does not vouch for, because it may not have been logged.
func (s *Service) pass(ctx context.Context, backend mbox.Server, b *barriers, stored []mbox.Stored) (unproven []mbox.Stored, err error) {
	for {
		b.mu.Lock()
		f := b.feeder
		b.mu.Unlock()

		if f == nil {
			err = s.passThroughLog(ctx, backend, b)
		} else {
			err = s.passThroughFeeder(ctx, backend, b, f, stored)
		}
		if errors.Is(err, errNoFeeder) {
			b.dropFeeder(f)
		} else if !errors.Is(err, errHasFeeder) {
			// The feeder logs a mailbox itself, if the caller knows which one has the mail.
			proven := func(s mbox.Stored) bool { return s.IsChange() || f != nil && !s.Delivered && !s.Subtree }
			return slices.DeleteFunc(slices.Clone(stored), proven), err
		}
	}
}

func (b *barriers) dropFeeder(f *feederConn) {
	b.update(func() {
		if b.feeder == f {
			b.feeder = nil
		}
	})
}

func (s *Service) passThroughFeeder(ctx context.Context, backend mbox.Server, b *barriers, f *feederConn, stored []mbox.Stored) error {
	r, err := f.await(ctx, csync.Order{Stored: stored})
	if err == nil && (r.More || len(r.Appended) > 0) {
		err = s.awaitFiled(ctx, backend, b, f, stored, r)
	}
	if err != nil {
		return err
	}

	b.flushes.changes.Add(1)
	if !s.lease.valid() {
		return errNoLease
	}
	return nil
}

// awaitFiled waits for earlier mail in the mailboxes into which Sieve may have filed a delivery (filing.go).
func (s *Service) awaitFiled(ctx context.Context, backend mbox.Server, b *barriers, f *feederConn, stored []mbox.Stored, r csync.Report) error {
	v, ns := s.host.State(), s.admin.Namespace()
	names := slices.DeleteFunc(r.Appended, func(name mbox.Name) bool {
		e, known := v.Get(name) // otherwise it is new, or has been renamed
		return known && !othersMayPost(e.ACL, ns.SyncOwner(name))
	})
	if len(names) == 0 && !r.More {
		return nil
	}

	order := csync.Order{Stored: storedIn(names), UpTo: r.Position, Limit: filingAfter}
	if quick, err := f.call(ctx, order); err != nil || !quick.Late {
		return err
	}

	filed, err := s.readFiling(ctx, backend, b, stored)
	if err != nil {
		return fmt.Errorf("reading a Sieve script on %s: %w", backend, err)
	}
	if !filed.anywhere && len(filed.names) == 0 {
		return nil
	}
	if !filed.anywhere {
		order.Stored = storedIn(filed.names)
	}
	_, err = f.await(ctx, order)
	return err
}

func storedIn(names []mbox.Name) (list []mbox.Stored) {
	for _, name := range names {
		list = append(list, mbox.Stored{Mailbox: name})
	}
	return list
}

// await gives a barrier the time that ctx has left.
func (f *feederConn) await(ctx context.Context, o csync.Order) (csync.Report, error) {
	o.Limit = BarrierLimit - reportMargin
	if deadline, ok := ctx.Deadline(); ok {
		o.Limit = time.Until(deadline) - reportMargin
	}

	r, err := f.call(ctx, o)
	switch {
	case err != nil || !r.Late:
		return r, err
	case len(r.Stalled) > 0:
		return r, &StalledError{r.Stalled}
	}
	return r, errLate
}
