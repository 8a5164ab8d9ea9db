package imap

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// probing is a rig that looks at its backends each minute. The first time b1 hangs at the login, b2 at the logout.
var probing = rigOptions{config: []func(*Config){func(c *Config) {
	c.Placement.Policy, c.ProbeInterval = placement.FreeSpace, time.Minute
}}, stubs: func(b *stub) {
	b.free = "5000;9000"
	b.fail(map[mbox.Server]string{"b1": "AUTHENTICATE", "b2": "LOGOUT"}[b.name], "hang")
}}

// A backend that hangs keeps nobody from hearing of the others, of which no more than some are visited at a time.
func TestProbesSideBySide(t *testing.T) {
	inVirtualTime(t, probing, func(t *testing.T, r *rig) {
		takes(t, atOnce, atOnce, "to hear of the other", func() {
			synctest.Wait()
			if r.srv.caps.of("b2") == nil || r.srv.place.of("b2") != (placement.Space{Free: 5000, Total: 9000}) {
				t.Error("one backend waits for another")
			}
		})

		set := r.srv.cfg.Backends.(*backend.Set)
		servers := map[mbox.Server]backend.Settings{"b1": set.Settings("b1"), "b2": set.Settings("b2")}
		for i := range 2 * probesAtOnce {
			host := fmt.Sprintf("127.0.1.%d", i)
			servers[mbox.Server(host)] = backend.Settings{Host: host, TLS: backend.NoTLS}
			r.net.dark[host+":143"] = true
		}
		set.Update(backend.Settings{}, servers)
		given := func() int { return strings.Count(r.log.String(), "backend probe failed") }
		time.Sleep(r.srv.cfg.Limits.BackendLogin + probeSoon) // the next round begins
		before := given()
		time.Sleep(5 * time.Second) // so long a connection is tried, and not twice as long
		if n := given() - before; n != probesAtOnce {
			t.Errorf("%d were visited at a time", n)
		}
	})
}

// At the end nobody waits for them.
func TestProbesAtShutdown(t *testing.T) {
	inVirtualTime(t, probing, func(t *testing.T, r *rig) {
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		takes(t, atOnce, atOnce, "the end", func() { r.srv.Shutdown(ctx) })
	})
}

// Only the backend that is down is visited sooner.
func TestProbeRepeatsOnlyWhatFailed(t *testing.T) {
	inVirtualTime(t, rigOptions{config: probing.config}, func(t *testing.T, r *rig) {
		synctest.Wait()
		b1, b2 := r.stubs["b1"], r.stubs["b2"]
		b2.stop()
		b1.forget()
		b2.forget()
		time.Sleep(time.Second)
		r.srv.refresh.Wanted()
		time.Sleep(3 * time.Minute)
		if n := b1.logins(); n != 1 {
			t.Errorf("%d visits to the working backend in the three minutes after one client", n)
		}
		if n := strings.Count(r.log.String(), "backend probe failed"); n < 20 {
			t.Errorf("%d visits to the backend that is down", n)
		}
	})
}

// A backend that drops one login is restarting. One that keeps dropping them is faulty.
func TestProbeOfRestartingBackend(t *testing.T) {
	for drops, want := range map[int]bool{1: false, 10: true} {
		o := rigOptions{config: probing.config, stubs: func(b *stub) {
			for range drops {
				b.fail("AUTHENTICATE", "close")
			}
		}}
		inVirtualTime(t, o, func(t *testing.T, r *rig) {
			time.Sleep(3 * probeSoon)
			if got := strings.Contains(r.log.String(), "level=ERROR"); got != want {
				t.Errorf("after %d dropped logins:\n%s", drops, r.log)
			}
		})
	}
}
