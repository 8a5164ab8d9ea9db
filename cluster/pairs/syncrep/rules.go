package syncrep

import (
	"context"
	"errors"
	"fmt"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// This file has the order in which frontends, the leader and a failover read and change a pair's record. A frontend needs
// either place, and a takeover needs both. No clock decides. rules_test.go tries every interleaving of these functions.

var (
	errUnrecorded = errors.New("neither the leader nor the replica's agent responds")
	errOvertaken  = errors.New("the status has changed meanwhile")
)

// place is Raft or a witness. It takes a step, and returns the record as it was at some time after that.
type place func(context.Context, fsm.ChangeProtection) (fsm.Protection, error)

// pair reaches the record of one backend.
type pair struct {
	backend mbox.Server
	self    string // this node
	raft    place
	witness func(node string) place
	now     func() time.Time
}

func (p pair) step(step fsm.ProtectionStep) fsm.ChangeProtection {
	return fsm.ChangeProtection{Backend: p.backend, Step: step, Leader: p.self, At: p.now().UnixMilli()}
}

func (p pair) read(ctx context.Context, at place) (fsm.Protection, error) {
	return at(ctx, p.step(fsm.ProtectionRead))
}

func (p pair) doubt(ctx context.Context, at place, cause string) (fsm.Protection, error) {
	c := p.step(fsm.ProtectionDoubt)
	c.Cause = cause
	return at(ctx, c)
}

// acknowledge decides about stored mail in the mode prefer, and about other changes in either mode. local is the frontend's own
// copy of the record, which only tells it where to begin. barrier returns a cause if the replica has failed, and an error if the
// backend has.
func (p pair) acknowledge(ctx context.Context, local fsm.Protection, barrier func() (cause, err error)) (oneCopy bool, _ error) {
	if local.Status == fsm.ProtectionOut {
		record, err := p.read(ctx, p.raft)
		switch {
		case err != nil:
			return p.askWitness(ctx, local.Witness, local.Cause)
		case record.AllowsOneCopy():
			return true, nil
		}
	}

	cause, err := barrier()
	if err != nil || cause == nil {
		return false, err
	}

	record, err := p.doubt(ctx, p.raft, cause.Error())
	if err != nil {
		return p.askWitness(ctx, local.Witness, cause.Error())
	}
	return oneCopyBy(record)
}

func (p pair) askWitness(ctx context.Context, node, cause string) (oneCopy bool, _ error) {
	if node == "" {
		return false, errUnrecorded
	}
	record, err := p.doubt(ctx, p.witness(node), cause)
	if err != nil {
		return false, errUnrecorded
	}
	return oneCopyBy(record)
}

func oneCopyBy(record fsm.Protection) (oneCopy bool, _ error) {
	switch {
	case record.AllowsOneCopy():
		return true, nil
	case record.Seal != 0:
		return false, errReplaced
	}
	return false, errOvertaken
}

// rejoin is the leader's way to fsm.ProtectionIn. complete returns nil when the replica has all that was stored before its
// call. A doubt at any time after the first step keeps that place from entering.
func (p pair) rejoin(ctx context.Context, record fsm.Protection, complete func(round uint64) error) error {
	join := p.step(fsm.ProtectionJoin)
	join.Round, join.Replica = record.Round+1, record.Replica
	if record.Witness != "" {
		other, err := p.read(ctx, p.witness(record.Witness))
		if err != nil {
			return err
		}
		join.Round = max(join.Round, other.Round+1)
	}

	record, err := take(ctx, p.raft, join, fsm.ProtectionJoining)
	if err != nil {
		return err
	}
	if record.Witness != "" {
		join.Replica = "" // the witness does not keep it
		if _, err := take(ctx, p.witness(record.Witness), join, fsm.ProtectionJoining); err != nil {
			return err
		}
	}

	if err := complete(join.Round); err != nil {
		return err
	}

	enter := p.step(fsm.ProtectionEnter)
	enter.Round = join.Round
	if record.Witness != "" {
		if _, err := take(ctx, p.witness(record.Witness), enter, fsm.ProtectionIn); err != nil {
			return err
		}
	}
	_, err = take(ctx, p.raft, enter, fsm.ProtectionIn)
	return err
}

// take fails unless a step leads to a status in its own round.
func take(ctx context.Context, at place, c fsm.ChangeProtection, want fsm.ProtectionStatus) (fsm.Protection, error) {
	record, err := at(ctx, c)
	if err == nil && (record.Status != want || record.Round != c.Round || record.Leader != c.Leader) {
		err = errOvertaken
	}
	return record, err
}

// combined returns the record in Raft, with the status that both places vouch for. If the backend is fenced, it seals the
// witness too. Then ProtectionIn is final: no frontend can acknowledge mail that the replica lacks.
//
// After an error of the witness, it returns the record in Raft as it is.
func (p pair) combined(ctx context.Context, record fsm.Protection) (fsm.Protection, error) {
	if record.Witness == "" {
		return record, nil
	}

	c := p.step(fsm.ProtectionRead)
	if record.Seal != 0 {
		c.Step, c.Seal = fsm.ProtectionSeal, record.Seal
	}
	other, err := p.witness(record.Witness)(ctx, c)
	if err != nil {
		return record, err
	}

	agrees := other.Status == fsm.ProtectionIn && other.Round == record.Round
	if record.Status == fsm.ProtectionIn && !agrees {
		record.Status, record.Since, record.Cause = fsm.ProtectionOut, other.Since, other.Cause
		if other.Cause == "" {
			record.Cause = fmt.Sprintf("the agent %s has lost its record of the pair", record.Witness)
		}
	}
	return record, nil
}

// unseal lifts the witness's seal if its failover has been given up. The fence precedes the seal, so a later read of Raft tells.
func (p pair) unseal(ctx context.Context, witness string) error {
	other, err := p.read(ctx, p.witness(witness))
	if err != nil || other.Seal == 0 {
		return err
	}
	record, err := p.read(ctx, p.raft)
	if err != nil || record.Seal != 0 {
		return err
	}

	c := p.step(fsm.ProtectionUnseal)
	c.Seal = other.Seal
	_, err = p.witness(witness)(ctx, c)
	return err
}
