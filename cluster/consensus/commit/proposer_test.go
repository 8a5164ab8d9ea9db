package commit

import (
	"context"
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

// A process that the state machine has forgotten registers again and goes on.
func TestForgottenProposer(t *testing.T) {
	t.Parallel()
	m, index := fsm.New(), uint64(0)
	apply := func(_ context.Context, u *Unit) ([]fsm.Result, uint64, error) {
		index++
		r, err := m.Apply(index, fsm.AppendEncodedBatch(nil, 0, u.Cmds))
		return r.Results, index, err
	}
	member := fsm.RegisterNode{Node: fsm.Node{ID: "c1", Role: fsm.RoleCoordinator, Address: "c1.example:7401", MinCluster: 1, MaxCluster: fsm.MaxVersion}}
	if r, _, err := apply(t.Context(), NewUnit("", fsm.Envelope{Command: member})); err != nil || r[0].Refusal != fsm.NotRefused {
		t.Fatal(r, err)
	}
	p := NewProposer("c1")
	p.Submit = apply
	for _, name := range []string{"user.a", "user.b"} {
		r, _, err := p.Do(t.Context(), "", fsm.MailboxWrite{Write: activate(name)})
		if err != nil || r[0].Outcome != mbox.Done {
			t.Fatal(name, r, err)
		}
		p.incarnation += 100
	}
}

// Of two units that find the registration gone, the second leaves alone what the first has registered since,
// though the first incarnation of a new proposer has the number of the one before.
func TestForgottenTwice(t *testing.T) {
	t.Parallel()
	p := NewProposer("c1")
	p.id, p.incarnation, p.next = 1, 1, 1
	spans := make([]*span, 2)
	for i := range spans {
		var err error
		if spans[i], err = p.begin(testContext(t), 1); err != nil {
			t.Fatal(err)
		}
	}
	p.forget(spans[0])
	p.Submit = func(context.Context, *Unit) ([]fsm.Result, uint64, error) {
		return []fsm.Result{{Proposer: 2, Incarnation: 1}}, 1, nil
	}
	if err := p.register(testContext(t)); err != nil {
		t.Fatal(err)
	}
	nonce := p.nonce
	p.forget(spans[1])
	if p.id != 2 || p.incarnation != 1 || p.nonce != nonce {
		t.Errorf("the fresh registration is gone: proposer %d, incarnation %d", p.id, p.incarnation)
	}
}
