//go:build sim

package operations

import (
	"os"
	"regexp"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
)

// TestUnattendedInSimulation plays the cases of TestUnattended, and those that need no real site.
func TestUnattendedInSimulation(t *testing.T) {
	eachScript(t, scriptFiles(t, unattendedScripts...), func(t *testing.T, sc script, _ string) { playWith(t, simulate, sc) })
}

func TestUnattendedPartitions(t *testing.T) { playUnattendedSeeds(t, generatePartitions) }

func TestUnattendedGrayFailures(t *testing.T) { playUnattendedSeeds(t, generateGrayFailures) }

// A failover is no failure here, unless it loses mail. The count shows whether the detection is too eager.
func TestUnattendedBadLinks(t *testing.T) { playUnattendedSeeds(t, generateBadLinks) }

var failoverCount = regexp.MustCompile(`(\d+) failovers, \d+ messages acknowledged`)

func playUnattendedSeeds(t *testing.T, generate func(uint64) script) {
	if os.Getenv("MURDER_SCRIPT") != "" {
		t.Skip("only MURDER_SCRIPT is played")
	}
	var seeds, failovers atomic.Int64
	t.Cleanup(func() { t.Logf("%d failovers in the %d seeds that passed", failovers.Load(), seeds.Load()) })

	eachSeed(t, []uint64{1, 2, 3, 4}, runtime.GOMAXPROCS(0), func(t *testing.T, from uint64) {
		o := playWith(t, simulate, generate(from))
		if match := failoverCount.FindStringSubmatch(o.account); match != nil {
			t.Log(match[0])
			count, _ := strconv.ParseInt(match[1], 10, 64)
			seeds.Add(1)
			failovers.Add(count)
		}
	})
}
