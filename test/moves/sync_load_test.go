//go:build cyrus

package moves

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
)

const (
	syncBenchUsers = 40
	syncBenchRound = 5 * time.Second
)

// syncLoad is the load of BenchmarkProtection and BenchmarkFlush.
type syncLoad struct {
	name    string
	clients int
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
			for time.Since(began) < syncBenchRound {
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
