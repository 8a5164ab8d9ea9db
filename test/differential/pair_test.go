//go:build cyrus

package differential

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/test/cyrus"
)

const (
	// sitesInSoak run at a time. They mostly wait.
	sitesInSoak = 4
	// slowStep is how long a write waits at least for a replica that does not confirm it.
	slowStep = 2 * time.Second
)

func requirePair(t *testing.T) {
	t.Helper()
	cyrus.Require(t)
	if !cyrus.AtLeast(t, 3, 6) {
		t.Skip("the comparison needs Cyrus 3.6 or later")
	}
}

func durationFrom(t *testing.T, variable string, otherwise time.Duration) time.Duration {
	t.Helper()
	if os.Getenv(variable) == "" {
		return otherwise
	}
	d, err := time.ParseDuration(os.Getenv(variable))
	must(t, err)
	return d
}

func TestPairSeeds(t *testing.T) {
	t.Parallel()
	requirePair(t)
	if soak := durationFrom(t, "MURDER_SOAK", 0); soak > 0 {
		playNewSeeds(t, time.Now().Add(soak))
		return
	}

	seeds := strings.Fields(os.Getenv("MURDER_SEED"))
	if len(seeds) == 0 {
		seeds = []string{"1", "2", "3", "4"}
	}
	for _, text := range seeds {
		n, err := strconv.ParseUint(text, 10, 64)
		must(t, err)
		t.Run(text, func(t *testing.T) {
			t.Parallel()
			playSeed(t, n)
		})
	}
}

func playNewSeeds(t *testing.T, until time.Time) {
	var sites sync.WaitGroup
	for range sitesInSoak {
		sites.Go(func() {
			for time.Now().Before(until) {
				n := uint64(rand.Uint32())
				t.Run(fmt.Sprint(n), func(t *testing.T) { playSeed(t, n) })
			}
		})
	}
	sites.Wait()
}

func playSeed(t *testing.T, n uint64) {
	played, err := play(t, generateScript(n))
	if err == nil {
		return
	}

	kinds := []error{errStopped, errDiffers, errUnprotected}
	short := played.shorten(time.Now().Add(durationFrom(t, "MURDER_SHRINK", 10*time.Minute)), func(s script) bool {
		_, again := play(t, s)
		return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) && errors.Is(again, kind) })
	})
	t.Errorf("make test-pairs SEED=%d: %v\nscript:\n%s", n, err, short)
}

// Each script in testdata once stopped replication, or left the servers different.
func TestPairScripts(t *testing.T) {
	t.Parallel()
	requirePair(t)
	pattern := os.Getenv("MURDER_SCRIPT")
	if pattern == "" {
		pattern = "testdata/*.txt"
	}
	files, _ := filepath.Glob(pattern)
	if len(files) == 0 {
		t.Fatalf("no file matches %s", pattern)
	}

	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			must(t, err)
			if played, err := play(t, parseScript(string(text))); err != nil {
				t.Errorf("%v\nscript:\n%s", err, played)
			}
		})
	}
}

// play runs a script on a new site, and returns the steps up to its failure.
func play(t *testing.T, s script) (played script, err error) {
	t.Run("site", func(t *testing.T) {
		p := startPair(t, s[0])
		p.patience = durationFrom(t, "MURDER_PATIENCE", time.Minute)
		if s[len(s)-1] != "check" {
			s = append(slices.Clone(s), "check")
		}

		for i := 1; i < len(s) && err == nil; i++ {
			played, err = s[:i+1], p.playStep(s[i])
		}
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, p.diagnosis())
			p.saveEvidence(played, err)
		}
	})
	return played, err
}

func (p *pair) playStep(line string) error {
	if line == "check" {
		return p.check()
	}

	step, want, _ := strings.Cut(line, " => ")
	began := time.Now()
	response, err := p.perform(step)
	if err != nil {
		response = err.Error()
	}
	p.trace = append(p.trace, fmt.Sprintf("%s %s => %.100q", began.Format("04:05.0"), step, response))

	switch {
	case !strings.HasPrefix(response, want):
		return fmt.Errorf("%s: got %q", line, response)
	case time.Since(began) > slowStep && p.replica.Running(): // a later step could hide the cause
		return p.check()
	}
	return nil
}
