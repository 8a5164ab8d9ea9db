package lead

import (
	"context"
	"time"

	"murder/cluster/consensus/replica"
	"murder/cluster/peer/transport"
	"murder/fsm"
)

// Position is where another node said that it is.
type Position struct {
	transport.Beat
	At time.Time
	// caughtUp is since when the node has been close behind without a break.
	caughtUp time.Time
	// moved is when its log last grew, or had all that the leader's has: an idle cluster's logs do not grow.
	moved time.Time
	stall *replica.Stall
}

// Stalled is how long the node has been alive and behind without advancing, or 0.
func (p Position) Stalled() time.Duration {
	if p.stall == nil {
		return 0
	}
	return p.stall.Duration(time.Now())
}

const closeBehind = 256 // entries

// Heard notes where another node is.
func (t *Term) Heard(node string, b transport.Beat) {
	applied, _ := t.Copy.Applied()
	last := t.Raft.LastIndex()
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.positions[node]
	p.hear(b, applied, last, time.Now())
	t.positions[node] = p
}

// hear takes up what a node says about itself, while the copy and the log here end at applied and last.
func (p *Position) hear(b transport.Beat, applied, last uint64, now time.Time) {
	if b.Applied+closeBehind < applied || now.Sub(p.At) > 3*transport.BeatInterval {
		p.caughtUp = time.Time{}
	}
	if b.Applied+closeBehind >= applied && p.caughtUp.IsZero() {
		p.caughtUp = now
	}
	if p.Last != b.Last || b.Last >= last || p.moved.IsZero() {
		p.moved = now
	}
	if p.stall == nil {
		p.stall = new(replica.Stall)
	}
	p.stall.Observe(b.Applied, applied, now)
	p.Beat, p.At = b, now
}

// lately reports whether it was said in the last seconds.
func (p Position) lately() bool { return time.Since(p.At) < 3*transport.BeatInterval }

// KeepsUp reports whether the node is heard of, and has been close behind for so long.
func (p Position) KeepsUp(d time.Duration) bool {
	return !p.Diverged && p.lately() && !p.caughtUp.IsZero() && time.Since(p.caughtUp) >= d
}

// stuck reports whether a node that lives has long been without entries that the log here has, from first to last.
func (p *Position) stuck(first, last uint64, now time.Time) bool {
	// One that is further back is being sent a snapshot, which takes its time.
	return now.Sub(p.At) <= 3*transport.BeatInterval && p.Last < last && p.Last+1 >= first && now.Sub(p.moved) >= stuckAfter
}

// Position returns where a node said last that it is.
func (t *Term) Position(node string) (Position, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, ok := t.positions[node]
	return p, ok
}

// ResetCaughtUp forgets that a node has kept up. Another node that joins with its ID must catch up by itself.
func (t *Term) ResetCaughtUp(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p, ok := t.positions[node]; ok {
		p.caughtUp = time.Time{}
		t.positions[node] = p
	}
}

// StalledSeconds returns the members whose maps have stalled, and for how long. The leader also knows of nodes that it cannot
// connect to, and of those whose release does not detect a stall.
func (t *Term) StalledSeconds() map[string]int64 {
	stalled := make(map[string]int64)
	for rec := range t.Copy.View().Nodes {
		if p, _ := t.Position(rec.ID); p.Stalled() > 0 {
			stalled[rec.ID] = int64(p.Stalled().Seconds())
		}
	}
	return stalled
}

// HeardLately reports whether a node has given a sign of life in the last seconds.
func (t *Term) HeardLately(node string) bool {
	if node == t.ID {
		return true
	}
	p, _ := t.Position(node)
	return p.lately()
}

// Silence is how long a node has not been heard of under this leader.
func (t *Term) Silence(node string) time.Duration {
	heard := t.begun
	if p, ok := t.Position(node); ok && p.At.After(heard) {
		heard = p.At
	}
	return time.Since(heard)
}

// MeetSilent makes sure that a leader hears of a later epoch: it asks the members that it has not heard of.
func (t *Term) MeetSilent(ctx context.Context) {
	t.Copy.View().Nodes(func(rec fsm.Node) bool {
		if !t.HeardLately(rec.ID) {
			t.Spawn(func() {
				ctx, cancel := context.WithTimeout(ctx, transport.DialLimit)
				defer cancel()
				t.Links.Get(ctx, rec.ID, rec.Address) // its greeting says it
			})
		}
		return true
	})
}

// stuckAfter is how long a voter that lives may be without entries.
const stuckAfter = 10 * time.Second

// WatchVoters transfers the leadership if voters are cut off from this leader, in either direction.
func (t *Term) WatchVoters(ctx context.Context) {
	t.handOverIfVoterIsStuck(ctx)
	t.handOverIfUnreachable(ctx)
}

// handOverIfVoterIsStuck looks for a voter that is alive but gets no entries, which has happened to the library.
// A new leader starts afresh with it.
func (t *Term) handOverIfVoterIsStuck(ctx context.Context) {
	last := t.Raft.LastIndex()
	first, err := t.FirstIndex()
	if err != nil {
		return
	}
	for _, s := range Voters(t.Raft) {
		id := string(s.ID)
		p, ok := t.Position(id)
		now := time.Now()
		if !ok || !p.stuck(first, last, now) {
			continue
		}
		t.Log.Error("voter is alive but receives no log entries", "peer", id, "at", p.Last, "last", last, "dur", now.Sub(p.moved))
		t.Unstick(ctx)
		return
	}
}
