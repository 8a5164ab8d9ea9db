package failover

import (
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/fence"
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
	wantSuccess(t, s.update(t.Context(), "be1", func(b *fsm.Backend) { b.Fence, b.Successor = fsm.Fenced, "be2" }))
	if _, err := s.testFence(t.Context(), req); err == nil || !strings.Contains(err.Error(), "is taking over") {
		t.Errorf("during a failover to it: %v", err)
	}
}
