package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// Write asks for changes of the map and returns a verdict on each, in order. Writes of one session
// (By.ID) that are in one call, or in calls that follow one another, are decided in that order. When
// it returns, this node's View shows them.
//
// The call is repeated inside, exactly once in effect, until ctx ends (10 s if it has no deadline).
// The error is mbox.ErrUnavailable when nothing has happened and mbox.ErrUnknownOutcome when any of
// the writes may have been made.
func (n *Node) Write(ctx context.Context, writes []mbox.Write) ([]mbox.Verdict, error) {
	if err := checkUnclaimed(n); err != nil {
		return nil, fmt.Errorf("%w: %w", mbox.ErrUnavailable, err)
	}

	// Cyrus opens a session for every change, so recording each end would take a third of the log.
	if len(writes) == 1 && n.State().RedundantEnd(writes[0]) {
		return []mbox.Verdict{{Outcome: mbox.Done}}, nil
	}

	ctx, cancel := commit.WithDeadline(ctx)
	defer cancel()
	begun, leads := time.Now(), n.leading.Load() != nil
	verdicts := make([]mbox.Verdict, 0, len(writes))
	var last uint64
	for len(writes) > 0 {
		k := commit.UnitLen(writes)
		cmds := make([]fsm.Command, k)
		now := n.now().Unix()
		for i := range cmds {
			cmds[i] = fsm.CommandFor(writes[i], now)
		}
		if !n.State().Enabled(cmds[0]) { // an older node would stop at it
			verdicts = append(verdicts, slices.Repeat([]mbox.Verdict{{Outcome: mbox.Unsupported}}, k)...)
			writes = writes[k:]
			continue
		}
		results, index, err := n.proposer.Do(ctx, writes[0].By.ID, cmds...)
		if err != nil {
			if outcome.ClassOf(err) == outcome.ClassRefused {
				err = fmt.Errorf("%w: %w", mbox.ErrUnavailable, err)
			}
			if len(verdicts) > 0 {
				err = fmt.Errorf("%w: %d of the writes were committed", mbox.ErrUnknownOutcome, len(verdicts))
			}
			n.metrics.write(begun, leads, err)
			return nil, err
		}
		for _, r := range results {
			verdicts = append(verdicts, r.Verdict)
		}
		last = max(last, index)
		writes = writes[k:]
	}
	if err := n.replica.Wait(ctx, last); err != nil {
		n.metrics.write(begun, leads, err)
		return nil, fmt.Errorf("%w: it was committed, but this node has not applied it yet", mbox.ErrUnknownOutcome)
	}
	n.metrics.write(begun, leads, nil)
	n.metrics.decided(verdicts)
	return verdicts, nil
}
