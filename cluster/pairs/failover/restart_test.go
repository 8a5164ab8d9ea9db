package failover

import (
	"testing"
	"time"

	"murder/cluster/peer/identity"
	"murder/internal/mbox"
	"murder/test/kit/pairstate"
)

func TestPlannedRestartExpires(t *testing.T) {
	s, now := &Service{host: pairstate.NewHost()}, time.Now()
	s.host.Now = func() time.Time { return now }
	announce := func(seconds int, refusal string) {
		t.Helper()
		_, err := s.expectRestart(t.Context(), Restart{Backend: "be1", Seconds: seconds})
		pairstate.WantRefusal(t, "announcement", err, refusal)
	}
	want := func(server mbox.Server, suspended bool) {
		t.Helper()
		if left, err := s.restartTimeLeft(t.Context(), identity.Member{}, server); err != nil || (left > 0) != suspended {
			t.Errorf("%s has %v left: %v", server, left, err)
		}
	}

	announce(60, "not an agent")
	s.host.Role = identity.Agent
	announce(-1, "must be between")
	announce(25*3600, "must be between")
	want("be1", false)

	announce(60, "")
	want("be1", true)
	want("be2", false)
	now = now.Add(time.Minute)
	want("be1", false)

	announce(60, "")
	announce(0, "")
	want("be1", false)
}
