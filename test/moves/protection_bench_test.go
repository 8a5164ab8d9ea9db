//go:build cyrus

package moves

import (
	"fmt"
	"slices"
	"testing"

	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// BenchmarkProtection answers what the record of protection costs: for a protected pair against the latest release, and for one
// without its replica against the mode off. The two take turns, and the result is the median of their ratios.
func BenchmarkProtection(b *testing.B) {
	b.Run("protected", func(b *testing.B) {
		compareRates(b, startProtectionBench(b, "", "prefer"), startProtectionBench(b, harness.Latest().Programs(b), "prefer"))
	})
	b.Run("out", func(b *testing.B) {
		out, off := startProtectionBench(b, "", "prefer"), startProtectionBench(b, "", "off")
		out.be2.Kill()
		off.be2.Kill()
		out.awaitStatus(b, func(st pairstatus.Status) bool { return st.Protection.Status == "out" })
		compareRates(b, out, off)
	})
}

func startProtectionBench(b *testing.B, programs, mode string) *relaySite {
	b.Helper()
	s := startRelaySite(b, harness.Options{Bin: programs, Coordinators: 3, Frontends: 1}, cyrus.Options{NoPush: true})
	for i := range syncBenchUsers {
		s.as(b, s.be1, "cyrus", fmt.Sprint("CREATE user.n", i))
	}

	s.ctl(b, "backend", "replica", "sync", s.be1.Server, mode)
	s.awaitStatus(b, func(st pairstatus.Status) bool { return st.Protected || mode == "off" })
	noError(b, s.AwaitBackends(b.Context()))
	return s
}

func (s *relaySite) awaitStatus(t testing.TB, wanted func(pairstatus.Status) bool) {
	t.Helper()
	pairAwait(t, "the pair has the status", func() error {
		list, _ := pairGet(t, s.pairSite, failover.ListPairs)
		return pairCheck(slices.ContainsFunc(list, wanted), list)
	})
}

func compareRates(b *testing.B, site, peer *relaySite) {
	for _, load := range []syncLoad{{"1", 1}, {"20", 20}} {
		b.Run(load.name, func(b *testing.B) {
			var rates, ratios []float64
			for b.Loop() {
				order, rate := []*relaySite{site, peer}, map[*relaySite]float64{}
				if len(rates)%2 == 1 {
					slices.Reverse(order)
				}
				for _, s := range order {
					rate[s], _ = load.run(b, s)
				}
				rates, ratios = append(rates, rate[site]), append(ratios, rate[site]/rate[peer])
			}

			b.Logf("ratios: %.2f", ratios)
			b.ReportMetric(median(rates), "msg/s")
			b.ReportMetric(median(ratios), "ratio")
		})
	}
}
