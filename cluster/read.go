package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/internal/mbox"
)

// Barrier returns when everything that was committed before the call is in View, and the index. The
// error is mbox.ErrUnavailable when that cannot be told before ctx ends (10 s if it has no deadline).
//
// The leader asks the other voters whether it still leads (commit/read_index.go). When that does not succeed at
// once, the read rides the next entry of the log: that the entry is committed proves the same.
func (n *Node) Barrier(ctx context.Context) (uint64, error) {
	if unsound {
		return n.View().Index(), nil
	}
	ctx, cancel := commit.WithDeadline(ctx)
	defer cancel()
	begun := time.Now()
	for failures := 0; ; failures++ {
		index, err := n.readIndex(ctx)
		if err == nil {
			err = n.replica.Wait(ctx, index)
		}
		if err == nil {
			err = n.confirmCopy()
		}
		if err == nil {
			n.metrics.barrier(begun, nil)
			return index, nil
		}
		if outcome.ClassOf(err) == outcome.ClassRefused || n.pause(ctx, failures) != nil {
			n.metrics.barrier(begun, err)
			return 0, fmt.Errorf("%w (%v)", mbox.ErrUnavailable, err)
		}
	}
}

// confirmCopy refuses to call a copy current that is, or may be, wrong.
func (n *Node) confirmCopy() error {
	if n.origin.before.Load() != nil {
		return errUnproven
	}
	if err := checkUnclaimed(n); err != nil {
		return err
	}
	if err := n.replica.Doubted(); err != nil {
		return outcome.Refuse("%v", err)
	}
	return nil
}

func (n *Node) readIndex(ctx context.Context) (uint64, error) {
	if r := n.leading.Load(); r != nil {
		return r.Index(ctx)
	}
	l, err := n.leaderLink(ctx)
	if err != nil {
		return 0, err
	}
	// A voter's term at this moment is as good as its answer to a question of the leader's. Learners say nothing.
	f, err := l.RoundTrip(ctx, transport.FrameReadIndex, func(dst []byte) []byte {
		if e := n.engine.Load(); e.identity.Role == identity.Coordinator {
			dst = binary.AppendUvarint(dst, e.raft.CurrentTerm())
		}
		return dst
	})
	if err != nil {
		return 0, err
	}
	d := transport.Decoder{Buf: f.Payload}
	index := d.Uvarint()
	return index, d.Err
}
