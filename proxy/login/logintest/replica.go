package logintest

import (
	"context"
	"errors"
	"sync/atomic"

	"murder/internal/mbox"
)

// ReplicaState is what a Replica does with uploads.
type ReplicaState int32

// The states of a Replica.
const (
	Confirming ReplicaState = iota
	Late                    // they are admitted, but not confirmed
	Absent                  // they are not admitted, and other changes are accepted with one copy
)

// Replica is a login.Replication for which every backend is synchronous.
type Replica struct {
	state atomic.Int32
	last  atomic.Pointer[[]mbox.Stored]
}

// Last returns the entries of the last call of Confirm.
func (r *Replica) Last() []mbox.Stored { return *r.last.Load() }

// Set applies to the next call.
func (r *Replica) Set(state ReplicaState) { r.state.Store(int32(state)) }

func (r *Replica) is(state ReplicaState) bool { return r.state.Load() == int32(state) }

// Synchronous implements login.Replication.
func (r *Replica) Synchronous(mbox.Server) bool { return true }

// Admit implements login.Replication.
func (r *Replica) Admit(mbox.Server) error {
	if r.is(Absent) {
		return errors.New("no replica")
	}
	return nil
}

// Confirm implements login.Replication.
func (r *Replica) Confirm(_ context.Context, _ mbox.Server, stored []mbox.Stored) (bool, error) {
	r.last.Store(&stored)
	if r.is(Absent) && len(stored) > 0 && stored[0].IsChange() {
		return true, nil
	}
	if r.is(Late) || r.is(Absent) {
		return false, errors.New("not confirmed")
	}
	return false, nil
}
