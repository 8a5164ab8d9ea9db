//go:build cyrus

package moves

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
)

const (
	syncBenchUsers = 40
	syncBenchRound = 5 * time.Second
)

// BenchmarkSync answers what synchronous replication costs. Each iteration gives every mode one round; the results are medians.
// A lone client pauses between its deliveries, so that it finds sync_client idle.
func BenchmarkSync(b *testing.B) {
	modes, sites := []string{"off", "rightnow", "require"}, map[string]*relaySite{}
	for _, mode := range modes {
		sites[mode] = startSyncBench(b, mode)
	}

	for _, load := range []syncLoad{{"lone", 1, 150 * time.Millisecond}, {"1", 1, 0}, {"20", 20, 0}} {
		b.Run(load.name, func(b *testing.B) {
			results := map[string][]float64{}
			for b.Loop() {
				for _, mode := range modes {
					rate, millis := load.run(b, sites[mode])
					results[mode+"-msg/s"], results[mode+"-ms"] = append(results[mode+"-msg/s"], rate), append(results[mode+"-ms"], millis)

					ended := time.Now()
					sites[mode].awaitReplicated(b)
					b.Logf("%s: %.0f messages a second; the replica was reported current %v later", mode, rate, time.Since(ended).Round(time.Second))
				}
			}

			for unit, values := range results {
				b.ReportMetric(median(values), unit)
			}
		})
	}
}

func startSyncBench(b *testing.B, mode string) *relaySite {
	b.Helper()
	o := cyrus.Options{NoPush: true}
	if mode == "rightnow" {
		o.Conf = map[string][]string{"": {synchronous}}
	}
	s := startRelaySite(b, harness.Options{Coordinators: 1, Frontends: 1}, o)

	for i := range syncBenchUsers {
		s.as(b, s.be1, "cyrus", fmt.Sprint("CREATE user.n", i))
	}
	if mode == "require" {
		s.ctl(b, "backend", "replica", "sync", s.be1.Server, mode)
	}
	noError(b, s.AwaitBackends(b.Context()))
	return s
}

type syncLoad struct {
	name    string
	clients int
	pause   time.Duration // at least, and at most twice that
}

// run returns the messages per second of one round, and their median time.
func (l syncLoad) run(b *testing.B, s *relaySite) (rate, millis float64) {
	b.Helper()
	began, times := time.Now(), make([][]float64, l.clients)
	var wg sync.WaitGroup
	for i := range times {
		c, err := lmtpline.Dial(s.Addr("f1", "lmtp"))
		noError(b, err)
		wg.Go(func() {
			defer c.Close()
			for ; time.Since(began) < syncBenchRound; <-time.After(l.pause + rand.N(l.pause+1)) {
				sent := time.Now()
				replies, err := c.Deliver(mailuser.Message(fmt.Sprint(i, ".", sent.UnixNano()), 4000), fmt.Sprint("n", rand.N(syncBenchUsers)))
				if err != nil || replies[0].Code != 250 {
					b.Errorf("delivery: %v, %v", replies, err)
					return
				}
				times[i] = append(times[i], time.Since(sent).Seconds()*1000)
			}
		})
	}
	wg.Wait()
	if b.Failed() {
		b.FailNow()
	}

	all := slices.Concat(times...)
	return float64(len(all)) / time.Since(began).Seconds(), median(all)
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
