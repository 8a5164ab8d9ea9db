package syncrep

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/peer/identity"
	"murder/fsm"
)

func TestDoubtAboutAFrontend(t *testing.T) {
	const recent, window, old = time.Second, time.Minute, time.Hour
	down := errors.New("no response")
	for name, c := range map[string]struct {
		testimony
		prefer, require bool // whether there is doubt
	}{
		"always protected":   {testimony{history: history{old, nil}}, false, false},
		"caught up since":    {testimony{history: history{old, new(old)}}, false, false},
		"not protected":      {testimony{history: history{old, new(recent)}}, true, true},
		"restarted":          {testimony{history: history{recent, nil}}, true, false},
		"unreachable, older": {testimony{err: down}, true, false},
		"just stopped":       {testimony{err: down, stopped: recent}, true, false},
		"in maintenance":     {testimony{err: down, stopped: old}, false, false},
	} {
		for mode, want := range map[fsm.SyncMode]bool{fsm.SyncPrefer: c.prefer, fsm.SyncRequire: c.require} {
			if err := c.doubt(mode, window); (err != nil) != want {
				t.Errorf("%s, with %s: got %v", name, mode, err)
			}
		}
	}
}

// The barrier that ends a suspension does not cover what was acknowledged while it ran.
func TestUnprotectedMailOutlastsTheSuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, fsm.Version6, fsm.SyncPrefer)
		s.host.ID, s.host.Role = "c1", identity.Coordinator
		s.host.Member = func() bool { return true }
		s.apply(fsm.RegisterNode{Node: fsm.Node{ID: "c1", Role: fsm.RoleCoordinator, Address: "127.0.0.1:1",
			MinCluster: 1, MaxCluster: fsm.Version6, Services: map[string]string{"lmtp": "127.0.0.1:2"}}})
		sleep(t.Context(), time.Minute)
		reached := time.Now()

		s.stalled.Store(true)
		s.dead.Store(true)
		s.deliver(t.Context(), "a")
		if err := s.CheckAcknowledged(t.Context(), "a", reached); err != nil {
			t.Errorf("after deferred mail: %v", err)
		}

		s.dead.Store(false)
		s.deliver(t.Context(), "a")
		s.stalled.Store(false)
		sleep(t.Context(), time.Minute)
		if err := s.CheckAcknowledged(t.Context(), "a", reached); err == nil || s.obstacle("a") != nil {
			t.Errorf("after unprotected mail: %v, with the obstacle %v", err, s.obstacle("a"))
		}
		if err := s.CheckAcknowledged(t.Context(), "a", time.Now()); err != nil {
			t.Errorf("after the replica has caught up: %v", err)
		}
	})
}
