//go:build cyrus

package operations

import (
	"testing"
	"time"
)

// A synchronous pair fails over and rejoins without a fence program or an operator, and loses no acknowledged mail.
func TestUnattended(t *testing.T) {
	bin := programs(t)
	eachScript(t, scriptFiles(t, unattendedScripts), func(t *testing.T, sc script, _ string) {
		defer reserveHosts(t)()
		run(bin, sc).report(t)
	})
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
