package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// attrNoVote in a node's record keeps a demoted coordinator from being promoted again.
const attrNoVote = "no-vote"

// Request is an operator's change of one member, carried out by the leader.
type Request struct {
	Do      string `json:"do"` // promote, demote, remove, address, drain, undrain, stopped
	Node    string `json:"node"`
	Address string `json:"address,omitempty"`
	Force   bool   `json:"force,omitempty"` // promote: to an even number of voters
	// Voters are those that the operator saw when he decided to demote or remove one; nil if he did not look.
	Voters []string `json:"voters,omitempty"`
	// Admission says which of the removed nodes with this ID has stopped.
	Admission uint64 `json:"admission,omitempty"`
}

// Leaving reports whether a node asks to go, or for a step on the way: every node may, for itself.
func (r Request) Leaving(node string) bool {
	return r.Node == node && (r.Do == "drain" || r.Do == "undrain" || r.Do == "remove")
}

// Change makes one, or says why not.
func (m *Members) Change(ctx context.Context, req Request) error {
	if req.Do == "stopped" {
		return m.exclusively(ctx, func(ctx context.Context) error { return m.confirmStopped(ctx, req) })
	}
	if req.Do == "drain" || req.Do == "undrain" { // these wait for other nodes, and leave raft's configuration alone
		return m.change(ctx, req)
	}
	return m.exclusively(ctx, func(ctx context.Context) error { return m.change(ctx, req) })
}

// exclusively runs one decision about raft's configuration at a time, from reading it to changing it. Raft's own guard, the
// prevIndex argument, is of no use: GetConfiguration never sets the index (api.go), and 0 disables the check.
func (m *Members) exclusively(ctx context.Context, decide func(context.Context) error) error {
	select {
	case m.changing <- struct{}{}:
	case <-ctx.Done():
		return outcome.NotProposed("another membership change is still in progress: %v", ctx.Err())
	}
	defer func() { <-m.changing }()
	return decide(ctx)
}

func (m *Members) change(ctx context.Context, req Request) error {
	if req.Do == "remove" { // also if it was evicted before: now it must not come back
		if err := m.setEvicted(ctx, req.Node, false); err != nil {
			return err
		}
	}

	rec, ok := m.Copy.View().Node(req.Node)
	if !ok {
		return outcome.Refuse("node %s is not a member: see murderctl node list", req.Node)
	}
	var voter bool
	voters := lead.Voters(m.Raft)
	for _, s := range voters {
		voter = voter || string(s.ID) == req.Node
	}
	leads := req.Node == m.ID
	switch req.Do {
	case "promote":
		switch {
		case voter:
			return nil
		case rec.Role != fsm.RoleCoordinator || !rec.DurableLog:
			return outcome.Refuse("node %s has the role %s and no log on disk: only coordinators can vote", req.Node, rec.Role)
		case len(voters)%2 == 1 && !req.Force:
			return outcome.Refuse("with node %s there would be %d voters, and an even number tolerates no more failures than one fewer: promote two nodes, the first with --force", req.Node, len(voters)+1)
		case !m.keepsUp(req.Node, 0):
			return outcome.Refuse("node %s has not caught up: wait until murderctl node list shows no lag", req.Node)
		}
		if err := m.setAttribute(ctx, rec, attrNoVote, ""); err != nil {
			return err
		}
		return m.changeVoters(ctx, func() raft.Future {
			return m.Raft.AddVoter(raft.ServerID(req.Node), raftAddress(lead.Servers(m.Raft), rec, m.Copy.View().ClusterVersion()), 0, lead.CallLimit)
		})
	case "demote", "remove":
		if leads {
			return outcome.Refuse("node %s is the leader: transfer leadership first with murderctl cluster transfer", req.Node)
		}
		if voter {
			if err := m.expectVoters(req.Voters); err != nil {
				return err
			}
			if err := m.spare(ctx, req.Node); err != nil {
				return err
			}
		}
		if req.Do == "remove" {
			return m.remove(ctx, req.Node)
		}
		if err := m.setAttribute(ctx, rec, attrNoVote, "1"); err != nil || !voter {
			return err
		}
		return m.changeVoters(ctx, func() raft.Future {
			return m.Raft.DemoteVoter(raft.ServerID(req.Node), 0, lead.CallLimit)
		})
	case "drain", "undrain":
		if req.Do == "drain" && voter {
			if err := m.spare(ctx, req.Node); err != nil {
				return err
			}
		}
		return m.drain(ctx, rec, req.Do)
	case "address":
		host, _, err := net.SplitHostPort(req.Address)
		if ip := net.ParseIP(host); err != nil || host == "" || ip != nil && ip.IsUnspecified() {
			return outcome.Refuse("address %q: want a host and a port that other nodes can dial", req.Address)
		}
		if err := m.node.Port.CheckVacant(ctx, req.Address, rec.ID); outcome.ClassOf(err) == outcome.ClassRefused {
			return err
		}
		rec.Address = req.Address
		if err := m.replaceRecord(ctx, rec); err != nil {
			return err
		}
		m.kickSoon()
		return nil
	}
	return outcome.Refuse("unknown membership change %q", req.Do)
}

// expectVoters refuses a request that was based on other voters than the current ones.
func (m *Members) expectVoters(expected []string) error {
	var now []string
	for _, s := range lead.Voters(m.Raft) {
		now = append(now, string(s.ID))
	}
	slices.Sort(now)
	expected = slices.Sorted(slices.Values(expected))
	if len(expected) > 0 && !slices.Equal(now, expected) {
		return outcome.Refuse("the membership has changed in the meantime: the voters were %s and are now %s: check murderctl node list, and repeat the command if it is still needed",
			strings.Join(expected, ", "), strings.Join(now, ", "))
	}
	return nil
}

// setAttribute changes one attribute. Before cluster version 2 that takes the whole record.
func (m *Members) setAttribute(ctx context.Context, rec fsm.Node, key, value string) error {
	one := fsm.SetNodeAttribute{ID: rec.ID, Key: key, Value: value}
	if m.Copy.View().Enabled(one) {
		return m.node.Propose(ctx, one)
	}
	return m.replaceRecord(ctx, withAttribute(rec, key, value))
}

// replaceRecord registers a record that was read and changed. If it is not what it was any more, nothing happens
// and the operation is to be tried again.
func (m *Members) replaceRecord(ctx context.Context, rec fsm.Node) error {
	err := m.node.Propose(ctx, fsm.RegisterNode{Node: rec})
	var refused *commit.RefusedError
	if errors.As(err, &refused) && refused.Refusal == fsm.RefusedChanged {
		return outcome.NotProposed("the record of node %s has changed in the meantime", rec.ID)
	}
	return err
}

func withAttribute(rec fsm.Node, key, value string) fsm.Node {
	attrs := maps.Clone(rec.Attributes)
	if attrs == nil {
		attrs = make(map[string]string)
	}
	if value == "" {
		delete(attrs, key)
	} else {
		attrs[key] = value
	}
	rec.Attributes = attrs
	return rec
}

func (m *Members) changeVoters(ctx context.Context, f func() raft.Future) error {
	if err := lead.Await(ctx, f()); err != nil {
		return fmt.Errorf("changing the voters: %w", err)
	}
	return nil
}

// remove takes a node out of the registry and then out of raft's configuration. If this leader is lost in between, the next
// one's Keep finishes the work.
func (m *Members) remove(ctx context.Context, node string) error {
	if err := m.setUnconfirmed(ctx, withUnconfirmed(m.Copy.View(), node)); err != nil {
		return err
	}
	if err := m.withdrawVote(ctx, node); err != nil {
		return err
	}
	if err := m.node.Propose(ctx, fsm.RemoveNode{ID: node}); err != nil {
		return err
	}
	delete(m.joined, node)
	if err := m.forgetServer(ctx, node); err != nil {
		return fmt.Errorf("node %s is no longer registered, but is still in the Raft configuration: %w", node, err)
	}
	return nil
}

// withdrawVote precedes a removal. A node without a record cannot connect, so the quorum must no longer depend on it.
func (m *Members) withdrawVote(ctx context.Context, node string) error {
	id := raft.ServerID(node)
	votes := slices.ContainsFunc(lead.Voters(m.Raft), func(s raft.Server) bool { return s.ID == id })
	if !votes || m.Copy.View().ClusterVersion() < fsm.Version7 {
		return nil
	}
	return m.changeVoters(ctx, func() raft.Future { return m.Raft.DemoteVoter(id, 0, lead.CallLimit) })
}

// spare checks that the voters that are alive are enough without one of them. They are asked: what was
// heard of them may be seconds old, and a leader that has only just begun has heard nothing.
func (m *Members) spare(ctx context.Context, node string) error {
	alive, voters := 0, 0
	for _, s := range lead.Voters(m.Raft) {
		id := string(s.ID)
		if id == node {
			continue
		}
		voters++
		if m.answers(ctx, id, string(s.Address)) {
			alive++
		}
	}
	if need := voters/2 + 1; alive < need {
		return outcome.Refuse("without node %s only %d of %d voters would be alive and %d are needed: start the others first", node, alive, voters, need)
	}
	return nil
}

// drain is the leader's part: another node is asked to stand down, or to come back.
func (m *Members) drain(ctx context.Context, rec fsm.Node, do string) error {
	if rec.ID == m.ID {
		return m.node.Serve(ctx, do)
	}
	l, err := m.Links.Get(ctx, rec.ID, rec.Address)
	if err == nil {
		_, err = CallDrain(do).OnLink(ctx, l, struct{}{})
	}
	if err == nil || outcome.ClassOf(err) == outcome.ClassRefused {
		return err
	}
	return outcome.NotProposed("cannot ask node %s to %s: %v", rec.ID, do, err)
}
