//go:build cyrus || sim

package operations

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/test/kit/seed"
)

func duration(t *testing.T, variable string, otherwise time.Duration) time.Duration {
	d, err := time.ParseDuration(cmp.Or(os.Getenv(variable), otherwise.String()))
	if err != nil {
		t.Fatalf("%s: %v", variable, err)
	}
	return d
}

// playWith runs a script, and shrinks it for at most MURDER_SHRINK if it fails.
func playWith(t *testing.T, run func(script) outcome, sc script) outcome {
	o := run(sc)
	if o.failure == nil {
		if os.Getenv("MURDER_KEEP") != "" {
			t.Log(o.account)
		}
		return o
	}
	sc.steps = sc.steps[:o.ran]
	expects := slices.ContainsFunc(sc.steps, func(st step) bool { return strings.HasPrefix(st[0], "expect-") }) // fails without its cause
	if o.failure.kind != brokenTest && !expects {
		end := time.Now().Add(duration(t, "MURDER_SHRINK", 2*time.Minute))
		sc = shrink(sc, func(trial script) (int, bool) {
			if time.Now().After(end) {
				return 0, false
			}
			again := run(trial)
			same := again.failure != nil && again.failure.kind == o.failure.kind
			if same {
				o = again
			}
			return again.ran, same
		})
	}

	// The cause comes first, because CI's summary keeps only the first lines.
	t.Errorf("%v\n\nwhat happened:\n%s\nTo repeat it, save this and set MURDER_SCRIPT to the file:\n\n# %s\n%s",
		o.failure, o.account, o.failure.kind, sc)
	return o
}

// eachSeed runs a subtest for each of the fixed seeds, or for MURDER_SEED. With MURDER_SOAK, some workers take one new seed after
// the other for so long.
func eachSeed(t *testing.T, fixed []uint64, workers int, test func(t *testing.T, from uint64)) {
	if soak := duration(t, "MURDER_SOAK", 0); soak > 0 {
		var next atomic.Uint64
		next.Store(seed.Take(t))
		var running sync.WaitGroup
		end := time.Now().Add(soak)
		for range workers {
			running.Go(func() {
				for time.Now().Before(end) {
					from := next.Add(1) - 1
					t.Run(fmt.Sprint(from), func(t *testing.T) { test(t, from) })
				}
			})
		}
		running.Wait()
		return
	}

	if os.Getenv("MURDER_SEED") != "" {
		fixed = []uint64{seed.Take(t)}
	}
	for _, from := range fixed {
		t.Run(fmt.Sprint(from), func(t *testing.T) {
			t.Parallel()
			test(t, from)
		})
	}
}

// keptScripts are the directories with regression tests.
var keptScripts = []string{"testdata", "testdata/hosts", "testdata/sync", "testdata/soak"}

// scriptFiles returns the scripts in some directories, or those that MURDER_SCRIPT matches.
func scriptFiles(t *testing.T, dirs ...string) (files []string) {
	matching := func(pattern string) []string {
		found, err := filepath.Glob(pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("no scripts found; MURDER_SCRIPT needs an absolute path: %v", err)
		}
		return found
	}

	if pattern := os.Getenv("MURDER_SCRIPT"); pattern != "" {
		return matching(pattern)
	}
	for _, dir := range dirs {
		files = append(files, matching(dir+"/*.txt")...)
	}
	return files
}

// eachScript runs a subtest for each file. Its first line names the invariant that the script once broke.
func eachScript(t *testing.T, files []string, test func(t *testing.T, sc script, invariant string)) {
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			sc, invariant := readScript(t, file)
			test(t, sc, invariant)
		})
	}
}

func readScript(t *testing.T, file string) (sc script, invariant string) {
	text, err := os.ReadFile(file)
	if err == nil {
		sc, err = parseScript(string(text))
	}
	if err != nil {
		t.Fatal(err)
	}

	first, _, _ := strings.Cut(string(text), "\n")
	return sc, strings.TrimPrefix(first, "# ")
}
