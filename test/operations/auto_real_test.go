//go:build cyrus

package operations

import (
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/harness"
)

// A synchronous pair fails over and rejoins without a fence program or an operator, and loses no acknowledged mail.
func TestUnattended(t *testing.T) {
	bin := programs(t)
	dirs := []string{autoOnEachRelease, autoOnOneRelease}
	switch {
	case harness.IsLong():
		dirs = unattendedScripts
	case beforeRelease():
		dirs = []string{autoOnEachRelease}
	}

	eachScript(t, scriptFiles(t, dirs...), func(t *testing.T, sc script, _ string) {
		defer reserveHosts(t)()
		run(bin, sc).report(t)
	})
}

// TestUnattendedSeeds plays the scripts of TestUnattendedGrayFailures on real Cyrus: one, or new ones for MURDER_SOAK.
func TestUnattendedSeeds(t *testing.T) {
	bin := programs(t)
	eachSeed(t, []uint64{1}, 2, func(t *testing.T, from uint64) { play(t, bin, generateGrayFailures(from)) })
}

// TestUnattendedSlowDisk offers more mail than be1's disk can take, for a minute or MURDER_SOAK. It must never count as failing.
func TestUnattendedSlowDisk(t *testing.T) {
	bin := programs(t)
	defer reserveHosts(t)()
	withSiteOn(&realPlatform{bin: bin, inMemory: true}, config{"hosts": "agents", "replicas": "1", "sync": "prefer"}, func(s *site) {
		u, backend := s.leaveUnattended(), s.server("be1")
		defer u.mtas.stopping.Store(true)
		u.degraded[backend.Name] = []func(){backend.machine.(realMachine).slowStorage(50 * time.Millisecond)}
		u.unreadable[backend.Name] = true
		defer u.endDegradation(backend.Name)
		for range 3 {
			u.mtas.addSenders(s)
		}

		rounds, protected := 0, 0
		for end := time.Now().Add(duration(t, "MURDER_SOAK", time.Minute)); time.Now().Before(end); rounds++ {
			time.Sleep(5 * time.Second)
			u.checkOutages()
			findings, err := query[[]admin.Finding](s, "doctor")
			must(err)
			if slices.ContainsFunc(findings, func(f admin.Finding) bool { return f.Outage }) {
				u.giveUp(misplaced, "a slow backend counts as failing")
			}
			if u.pairOf(backend).Protected {
				protected++
			}
		}
		t.Logf("protected in %d of %d rounds, with %d messages acknowledged", protected, rounds, len(u.mtas.acknowledged()))

		u.play(step{"expect-failovers", "0"})
		u.conclude()
	}).report(t)
}

// How long after the configured wait does mail flow again, when hosts lose power under load? It reports the slowest user.
func BenchmarkUnattended(b *testing.B) {
	for _, c := range []struct{ name, hosts string }{{"host", "be1"}, {"zone", "c1,f1,be1,be2"}} {
		b.Run(c.name, func(b *testing.B) {
			bin := programs(b)
			defer reserveHosts(b)()

			var total time.Duration
			for b.Loop() {
				withSite(bin, config{"hosts": "agents", "replicas": "2", "sync": "prefer"}, func(s *site) {
					total += s.leaveUnattended().timeOutage(c.hosts) - autoWait
				}).report(b)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(total.Seconds()/float64(b.N), "beyond-wait-s")
		})
	}
}

func (u *unattendedSite) timeOutage(hosts string) (longest time.Duration) {
	defer u.mtas.stopping.Store(true)
	u.play(step{"lead", "c1"})
	u.expectMail()

	lost := time.Now()
	u.play(step{"destroy", hosts})
	for user := range u.people { // a message that was replicated before the loss can be acknowledged after it
		longest = max(longest, u.mtas.awaitMail(user, lost.Add(autoWait/2)).Sub(lost))
	}
	u.expectMail()
	return longest
}
