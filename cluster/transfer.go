package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/lead"
	"murder/cluster/members/handover"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// Transfer hands leadership to another voter: to, or the one that is furthest if to is empty. It
// returns when this node knows the new leader.
func (n *Node) Transfer(ctx context.Context, to string) error {
	ctx, cancel := commit.WithDeadline(ctx)
	defer cancel()
	old, _ := n.Leader()
	if n.leading.Load() != nil {
		return n.transferTo(ctx, to)
	}
	l, err := n.leaderLink(ctx)
	if err != nil {
		return err
	}
	_, err = callTransfer.OnLink(ctx, l, admin.TransferRequest{To: to})
	if err != nil && outcome.ClassOf(err) != outcome.ClassUnknown {
		return err
	}
	// The answer may have been lost with the link, which is given up when the leader changes.
	return n.waitOtherLeader(ctx, old)
}

func (n *Node) waitOtherLeader(ctx context.Context, old string) error {
	for failures := 0; ; failures++ {
		if id, ok := n.Leader(); ok && id != old {
			return nil
		}
		if err := n.pause(ctx, failures); err != nil {
			return fmt.Errorf("transferring leadership: no new leader was seen: %w", err)
		}
	}
}

// transferTo hands the lead to a voter that answers now. The library cannot give up a transfer to one that
// does not: a second one to it would wedge this leader (hashicorp/raft issue 696).
func (n *Node) transferTo(ctx context.Context, to string) (err error) {
	begun := time.Now()
	defer func() { n.metrics.transfer(begun, err) }()
	e := n.engine.Load()
	target, err := n.successor(ctx, e, to)
	if err != nil {
		return fmt.Errorf("transferring leadership: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, transferLimit)
	defer cancel()
	n.impatient.set(time.Now().Add(transferLimit + 2*n.timing.heartbeat))
	if err := lead.Await(ctx, e.raft.LeadershipTransferToServer(target.ID, target.Address)); err != nil {
		n.wg.Go(func() { n.checkWrites(e) })
		return fmt.Errorf("transferring leadership: to %s: %w", target.ID, err)
	}
	return n.waitOtherLeader(ctx, n.cfg.NodeID)
}

const transferLimit = 2 * time.Second

// stuckInterval is the time between two transfers by unstick.
const stuckInterval = 10 * time.Minute

// unstick hands the lead over because voters are cut off from this leader: once in a while, for it may not help.
func (n *Node) unstick(ctx context.Context) {
	if !n.unstuck.pass(stuckInterval) {
		return
	}
	if err := n.transferTo(ctx, ""); err != nil {
		n.log.Warn("leadership transfer failed", "err", err)
	}
}

// wedgeLimit is how long a leader may be unable to write after a transfer that failed.
const wedgeLimit = 5 * time.Second

// checkWrites ends the process if a transfer that failed has left the library refusing every write for
// good (hashicorp/raft issue 696): nothing but a restart helps then. It asks the library itself, for the
// leader may be one that has not begun its work, or has given it up.
func (n *Node) checkWrites(e *engine) {
	ctx, cancel := context.WithTimeout(n.ctx, wedgeLimit)
	defer cancel()
	for failures := 0; ; failures++ {
		err := n.cfg.hooks.tryWrite(ctx, e.raft)
		if err == nil || e.raft.State() != raft.Leader || n.ctx.Err() != nil {
			return
		}
		if n.pause(ctx, failures) != nil {
			n.log.Error("all writes have failed since a failed leadership transfer; stopping this node", "err", err)
			n.cfg.hooks.exit(outcome.ExitStore, "all writes have failed since a failed leadership transfer")
			return
		}
	}
}

// tryWrite writes an entry of the library's own, which changes nothing.
func tryWrite(ctx context.Context, r *raft.Raft) error { return lead.Await(ctx, r.Barrier(0)) }

// successor chooses among the other voters, or takes the one that is asked for. The first that answers is
// taken: one that was heard of lately, does not drain, is no tie-breaker, has no slow disk, runs the newest version, and
// is furthest, in this order. One whose copy is known to be wrong never is.
func (n *Node) successor(ctx context.Context, e *engine, to string) (raft.Server, error) {
	type candidate struct {
		raft.Server
		rank [5]uint64
	}
	var list []candidate
	r, v := n.leading.Load(), n.State()
	wrong := ""
	for _, s := range lead.Voters(e.raft) {
		id := string(s.ID)
		if id == n.cfg.NodeID || to != "" && id != to {
			continue
		}
		var p lead.Position
		if r != nil {
			p, _ = r.Position(id)
		}
		if p.Diverged {
			wrong = id
			continue
		}
		rec, _ := v.Node(id)
		responds := r != nil && r.HeardLately(id)
		list = append(list, candidate{s, [5]uint64{uint64(flag(responds)),
			uint64(flag(rec.State != fsm.NodeDraining)), handover.Preference(p.Fitness), uint64(rec.MaxCluster), p.Last}})
	}
	slices.SortStableFunc(list, func(a, b candidate) int { return slices.Compare(b.rank[:], a.rank[:]) })
	for _, c := range list {
		if n.port.Answers(ctx, string(c.ID), string(c.Address)) {
			return c.Server, nil
		}
	}
	switch {
	case len(list) > 0:
		return raft.Server{}, outcome.NotProposed("node %s does not respond", list[0].ID)
	case wrong != "":
		return raft.Server{}, outcome.Refuse("the copy of the map on node %s differs from that of a majority of the voters, so it must not lead", wrong)
	case to != "":
		return raft.Server{}, outcome.Refuse("node %s is not another voter: see murderctl node list", to)
	}
	return raft.Server{}, outcome.Refuse("there is no other voter to lead")
}
