//go:build cyrus

package operations

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"
)

// How long do deliveries, replication and folder changes pause when a coordinator fails? It reports the worst of the three
// coordinators, and checks all that TestOutages does.
func BenchmarkOutage(b *testing.B) {
	for _, hosts := range []string{"agents", "separate"} {
		for _, o := range outages[hosts] {
			b.Run(hosts+"/"+o.name, func(b *testing.B) {
				var worst pauses
				underLoad(b, hosts, func(s *site) {
					for b.Loop() {
						for _, p := range s.eachCoordinator(b, o) {
							worst = pauses{max(worst.delivery, p.delivery), max(worst.replication, p.replication),
								max(worst.folder, p.folder), max(worst.report, p.report)}
						}
					}
				})

				b.ReportMetric(0, "ns/op")
				b.ReportMetric(worst.delivery.Seconds(), "delivery-s")
				b.ReportMetric(worst.replication.Seconds(), "replication-s")
				b.ReportMetric(worst.folder.Seconds(), "folder-s")
				b.ReportMetric(worst.report.Seconds(), "report-s")
			})
		}
	}
}

// How much longer does a failover take if a coordinator fails together with the backend? That coordinator leads, and has the
// first address of the coordinators' name.
func BenchmarkFailover(b *testing.B) {
	users, err := strconv.Atoi(cmp.Or(os.Getenv("MURDER_FAILOVER_USERS"), "1000"))
	if err != nil {
		b.Fatalf("MURDER_FAILOVER_USERS: %v", err)
	}

	healthy := outage{name: "healthy"}
	cases := map[string][]outage{"agents": {healthy, poweredOff, frozen, cutOff}, "separate": {healthy, poweredOff}}
	for _, hosts := range []string{"agents", "separate"} {
		for _, o := range cases[hosts] {
			b.Run(hosts+"/"+o.name, func(b *testing.B) {
				var took time.Duration
				for b.Loop() {
					withPair(b, hosts, func(s *site) { took += s.timeFailover(users, o) })
				}

				b.ReportMetric(0, "ns/op")
				b.ReportMetric(took.Seconds()/float64(b.N), "failover-s")
			})
		}
	}
}

// timeFailover returns the time from the loss of be1 until the command has switched all its users.
func (s *site) timeFailover(users int, o outage) time.Duration {
	backend, replica := s.server("be1"), s.server("be3")
	var inboxes []string
	for i := range users {
		inboxes = append(inboxes, fmt.Sprintf("user.u%d %s!default", i, backend.Server))
	}
	s.makeLeader("c1")
	for batch := range slices.Chunk(inboxes, 100) { // a session has a time limit
		s.mustCreate(batch...)
	}
	if !s.catchUp(backend, finalLimit) {
		fail(stopped, "replication does not catch up")
	}
	s.operate("backend", "check", backend.Server) // its marker proves that the replica has these users, and not earlier ones
	before := s.records()

	s.inject(poweredOff.of(backend.Name))
	if o.fault != nil {
		s.inject(o.of("c1"))
	}
	began := time.Now()
	s.mustFailOver(backend)
	took := time.Since(began)

	after := s.records()
	for name, r := range before {
		if r.server == backend.Server && after[name] != (record{"active", replica.Server}) {
			fail(hidden, fmt.Sprint(name, " is ", after[name]))
		}
	}
	return took
}
