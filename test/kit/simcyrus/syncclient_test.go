package simcyrus

import (
	"net/netip"
	"testing"
	"testing/synctest"

	"murder/test/kit/seed"
	"murder/test/kit/simnet"
)

// XFER and sync_client take a user's two locks in opposite orders, so they would deadlock if they shared both.
func TestSyncLockIsPerDestination(t *testing.T) {
	for destination, wantWait := range map[string]bool{"replica": true, "target": false} {
		synctest.Test(t, func(t *testing.T) {
			network := simnet.New(seed.From(1))
			network.Add("source", netip.MustParseAddr("127.0.0.2"))
			s := New(Config{Network: network, Host: "source"})
			release := make(chan struct{})
			defer close(release)

			holders := make(chan string, 2)
			for _, host := range []string{"replica", destination} {
				s.mu.Lock()
				s.spawn("sync_client", func(p *process) {
					r := &replica{stream: &stream{p: p}, host: host}
					defer r.lockUser("bob")()
					holders <- host
					p.waitFor(func() { <-release })
				})
				s.mu.Unlock()
				synctest.Wait()
			}

			if waits := len(holders) == 1; waits != wantWait {
				t.Errorf("a second copy to the %s waits: %v, want %v", destination, waits, wantWait)
			}
		})
	}
}
