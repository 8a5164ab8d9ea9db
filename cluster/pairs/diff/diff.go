// Package diff compares the mailboxes of a backend with their copies on its replica.
//
// A Comparison reads both servers, waits for replication, and reads again what has differed. A Test (is_current.go) says what the
// replica must have. Callers bring their own connections and their own wait.
package diff

import (
	"context"
	"maps"
	"slices"

	"murder/internal/mbox"
)

// Copies are one reading of a mailbox on both servers.
type Copies struct {
	Backend, Replica Position
	// Want is the backend's position when the comparison first read this mailbox. The replica need not have later changes.
	Want Position
}

// Differences are the mailboxes that have failed a Test.
type Differences map[mbox.Name]Copies

// Names returns them sorted.
func (d Differences) Names() []mbox.Name { return slices.Sorted(maps.Keys(d)) }

// Comparison finds the mailboxes in which a replica is not current. It skips those that the backend has deleted or cannot open.
type Comparison struct {
	Test Test
	// Read reads each mailbox on the backend first, and then on the replica.
	Read func(context.Context, []mbox.Name) (backend, replica Positions, err error)
	// Wait returns when the replica has received what the backend had logged before the call.
	Wait func(context.Context) error
}

// Run returns the differences that replication does not end. It waits only if it finds some: most changes are just on their way.
func (c Comparison) Run(ctx context.Context, names []mbox.Name) (Differences, error) {
	found, err := c.find(ctx, names, nil)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	return c.Recheck(ctx, found.Names(), found)
}

// Recheck waits, and returns those of the named differences that remain.
func (c Comparison) Recheck(ctx context.Context, names []mbox.Name, earlier Differences) (Differences, error) {
	if err := c.Wait(ctx); err != nil {
		return nil, err
	}
	return c.find(ctx, names, earlier)
}

func (c Comparison) find(ctx context.Context, names []mbox.Name, earlier Differences) (Differences, error) {
	atBackend, atReplica, err := c.Read(ctx, names)
	if err != nil {
		return nil, err
	}

	found := Differences{}
	for name, latest := range atBackend {
		now := Copies{Backend: latest, Replica: atReplica[name], Want: latest}
		before, known := earlier[name]
		if !known {
			before = now
		}
		if before.Want.Identity == latest.Identity {
			now.Want = before.Want
		}

		if !c.Test(now, before) {
			found[name] = now
		}
	}
	return found, nil
}
