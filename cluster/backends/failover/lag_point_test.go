package failover

import (
	"testing"
	"time"

	"murder/cluster/backends/marker"
	"murder/internal/mbox"
)

// A new leader's markers arrive long before its comparison comes to the mailbox that differs.
func TestDivergenceOutlastsTheLeader(t *testing.T) {
	s, now := newPairService(t), time.Unix(1700000000, 0)
	_, err := s.setReplica(t.Context(), declareBe2)
	wantSuccess(t, err)
	elect := func() *comparer {
		return newComparer(&watcher{Service: s, backend: "be1", replica: "be2", point: marker.Last(s.host.State(), "be1", "be2")})
	}
	round := func(c *comparer, what string, known bool) {
		t.Helper()
		now = now.Add(time.Minute)
		c.publish(s.host.State(), Names{})
		c.arrived(marker.Point{Index: 1, Time: now}, marker.RouteRelay)
		wantSuccess(t, marker.Store(t.Context(), s.host, func(_, _ mbox.Server) (marker.Point, bool) { return c.point, true }))
		m := monitor{watchers: map[mbox.Server]*watcher{"be1": c.watcher}}
		if lag := m.lagOf("be1"); lag.known() != known || c.point.Time.Equal(now) != known {
			t.Errorf("%s: the replica is %s, with %+v", what, lag, c.point)
		}
	}
	c := elect()
	c.swept = now
	round(c, "all is equal", true)
	c = elect()
	round(c, "a new leader", true)
	c.diffs["user.zoe"] = difference{since: now, lasting: true}
	round(c, "a mailbox differs", false)
	c = elect()
	round(c, "the next leader has not compared it yet", false)
	c.swept = now
	round(c, "it has been repaired", true)
}
