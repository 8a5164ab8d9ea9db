package failover

import (
	"strings"
	"testing"

	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/fence"
	"murder/test/kit/pairstate"
)

func TestTryingTheFence(t *testing.T) {
	t.Setenv(fence.SocketVariable, "")
	s, req := newPairService(t), Request{Backend: "be2", Apply: true}
	s.cfg.FenceExec = func() []string { return []string{"true"} }
	if r, err := s.testFence(t.Context(), req); err != nil || !strings.Contains(r.Plan, "did not respond before") {
		t.Errorf("a program that does nothing, for a server that was off: %q, %v", r.Plan, err)
	}
	_, err := s.setReplica(t.Context(), declareBe2)
	wantSuccess(t, err)
	wantSuccess(t, pairjob.Update(t.Context(), s.host, "be1", func(b *fsm.Backend) { b.Fence, b.Successor = fsm.Fenced, "be2" }))
	if _, err := s.testFence(t.Context(), req); err == nil || !strings.Contains(err.Error(), "is taking over") {
		t.Errorf("during a failover to it: %v", err)
	}
}

func TestOppositeFailoversPowerNothingOff(t *testing.T) {
	s := &Service{host: pairstate.Fenced.Then(pairstate.FenceRecord("b", fsm.Fenced, "a")).Apply(t, fsm.Version6)}
	s.cfg.FenceExec = func() []string { return nil }
	pairstate.WantRefusal(t, "a", s.powerOffFenced(t.Context(), pairjob.Params{Backend: "a", Replica: "b"}), "b is fenced too")
	pairstate.WantRefusal(t, "b", s.powerOffFenced(t.Context(), pairjob.Params{Backend: "b", Replica: "a"}), "a is fenced too")
}
