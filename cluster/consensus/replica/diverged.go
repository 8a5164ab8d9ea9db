package replica

import (
	"errors"

	"murder/fsm"
)

var ErrDiverged = errors.New("this node's copy of the map differs from that of a majority of the voters")

const DivergedHint = "its memory or disk may be faulty: stop murderd, run murderctl node remove for it on another coordinator, empty its data directory, and join it again"

// Diverged reports whether the copy was found wrong by a majority of the voters.
func (r *Replica) Diverged() bool { return r.diverged.Load() }

// Dispute is a statement of a leader that does not agree with this copy, nil if there is none that has not been judged.
func (r *Replica) Dispute() *fsm.Comparison { return r.disputed.Load() }

// Doubted says why this copy must not be relied upon, nil if it may be.
func (r *Replica) Doubted() error {
	switch {
	case r.diverged.Load():
		return ErrDiverged
	case r.disputed.Load() != nil:
		return errors.New("this node's copy of the map differs from the leader's, and it is not known which is correct")
	}
	return nil
}

// check notes what came of comparing this copy with a leader's statement. It is called with nothing held, before
// what has been applied is visible.
func (r *Replica) check(c fsm.Comparison) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checks = append(r.checks, indexDigest{c.Index, c.Own})
	if len(r.checks) > checksKept {
		r.checks = r.checks[1:]
	}
	switch {
	case r.diverged.Load():
	case c.Own == c.Leader:
		if r.disputed.Swap(nil) != nil {
			r.log.Warn("this node's copy of the map matches the leader's again", "index", c.Index)
		}
	default:
		r.disputed.Store(&c)
		r.log.Error("this node's copy of the map differs from the leader's; querying the voters", "index", c.Index, "own", c.Own.String(), "leader", c.Leader.String())
	}
}

// Condemn notes that the copy is wrong.
func (r *Replica) Condemn() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.disputed.Store(nil)
	r.markWrong(r.index)
}

// markWrong is called with mu held.
func (r *Replica) markWrong(at uint64) {
	r.divergedAt = at
	r.diverged.Store(true)
}

// Recall takes up the judgement of an earlier run on a copy that had come as far as at, unless another one began with
// a later snapshot since.
func (r *Replica) Recall(same func(snapshot uint64) bool, at uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	wrong := same(r.began)
	if wrong {
		r.markWrong(at)
	}
	return wrong
}

// Judgement returns whether the copy was found wrong, and how far it was then.
func (r *Replica) Judgement() (wrong bool, at uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if wrong = r.diverged.Load(); wrong {
		at = r.divergedAt
	}
	return wrong, at
}

// Decide ends a suspicion, unless the copy has been replaced since.
func (r *Replica) Decide(c *fsm.Comparison, wrong bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.disputed.CompareAndSwap(c, nil) && wrong {
		r.markWrong(r.index)
	}
}
