package syncrep

import (
	"context"
	"errors"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// raftLimit outlasts an election.
	raftLimit    = 3 * time.Second
	witnessLimit = 2 * time.Second
)

func (s *Service) pair(backend mbox.Server) pair {
	return pair{backend: backend, self: s.host.ID, raft: s.inRaft, witness: s.atWitness, now: s.host.Now}
}

// Doubt records that a backend's replica may lack mail. It does nothing if the pair is out, sealed or not synchronous.
func (s *Service) Doubt(ctx context.Context, backend mbox.Server, cause string) error {
	_, err := s.pair(backend).doubt(ctx, s.inRaft, cause)
	return err
}

// Replicate succeeds when an administrator's changes may be acknowledged. It follows the rules of prefer in both modes, so that
// an operator can work while the replica is down.
func (s *Service) Replicate(ctx context.Context, backend mbox.Server, changes []mbox.Stored) error {
	if s.mode(backend) == fsm.SyncOff {
		return nil
	}

	v := s.host.State()
	backend = v.CurrentName(backend)
	_, err := s.pair(backend).acknowledge(ctx, recordOf(v, backend), func() (cause, err error) { return s.await(ctx, backend, changes) })
	return err
}

// inRaft is the place that needs a quorum. It reads first, so that only a real change is a write.
func (s *Service) inRaft(ctx context.Context, c fsm.ChangeProtection) (fsm.Protection, error) {
	ctx, cancel := context.WithTimeout(ctx, raftLimit)
	defer cancel()
	if _, err := s.host.Barrier(ctx); err != nil {
		return fsm.Protection{}, err
	}
	v := s.host.State()
	before := recordOf(v, c.Backend)
	if before.After(c, v.Index()) == before {
		return before, nil
	}

	err := s.host.Propose(ctx, c)
	if refused, ok := errors.AsType[*commit.RefusedError](err); ok && refused.Refusal == fsm.RefusedChanged {
		_, err = s.host.Barrier(ctx)
	} else if err == nil {
		s.announce(before, before.After(c, v.Index()))
	}
	return recordOf(s.host.State(), c.Backend), err
}

// recordOf counts a server that has become a replica as sealed. It has no record any more.
func recordOf(v *fsm.View, server mbox.Server) fsm.Protection {
	record, known := v.Protection(server)
	if !known && errors.Is(roleObstacle(v, server), errReplaced) {
		record.Seal = 1
	}
	return record
}

// announce makes a change of the status an event.
func (s *Service) announce(before, after fsm.Protection) {
	e := admin.SiteEvent{Kind: admin.EventBackend, Subject: string(after.Backend)}
	switch {
	case before.Status == after.Status && before.Since == after.Since: // the machine's own changes get their time at the next step
		return
	case after.Status == fsm.ProtectionIn:
		e.Text = fmt.Sprintf("is protected: %s has all acknowledged mail", after.Replica)
	case after.Status == fsm.ProtectionJoining:
		e.Text = fmt.Sprintf("is being compared with %s, because %s", after.Replica, after.Cause)
	default:
		e.Text, e.Bad = "is not protected: "+after.Cause, true
	}
	s.host.Audit(e)
}

func (s *Service) atWitness(node string) place {
	return func(ctx context.Context, c fsm.ChangeProtection) (record fsm.Protection, err error) {
		ctx, cancel := context.WithTimeout(ctx, witnessLimit)
		defer cancel()
		agent, member := s.host.State().Node(node)
		if !member {
			return record, fmt.Errorf("its replica's agent %s has been removed", node)
		}

		record, err = callWitness.Call(ctx, s.host, agent, c)
		if err != nil {
			return record, fmt.Errorf("its replica's agent %s does not respond: %w", node, err)
		}
		record.Cause = admin.Printable(record.Cause[:min(len(record.Cause), maxQuoted)])
		return record, nil
	}
}

// maxQuoted limits a learner's text in a status.
const maxQuoted = 400
