//go:build cyrus

package operations

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/hosts"
	"murder/test/kit/parallel"
	"murder/test/kit/seed"
)

func TestMain(m *testing.M) {
	if !hosts.IsIsolated() && len(cyrus.Missing()) == 0 && hosts.Available() == nil {
		harness.Exit(runIsolated())
	}
	parallel.PerCPU(3) // a script mostly waits
	harness.Exit(m.Run())
}

// runIsolated runs the tests in namespaces in which they can create hosts. It builds first, because that may need the network.
func runIsolated() (exitCode int) {
	bin, err := harness.Binaries()
	if err == nil {
		cmd := hosts.Isolated(os.Args[1:]...)
		cmd.Env = append(cmd.Env, "MURDER_BIN="+bin)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		err = cmd.Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// hostSites limits how many sites with separate hosts run at once. On an overloaded machine, their leaders step down.
var hostSites = make(chan struct{}, runtime.GOMAXPROCS(0))

// reserveHosts waits until the test may start a site with separate hosts.
func reserveHosts(t testing.TB) (release func()) {
	if !hosts.IsIsolated() {
		cyrus.Lacking(t, fmt.Sprint(hosts.Available()))
	}
	hostSites <- struct{}{}
	return func() { <-hostSites }
}

// fixedSeeds are those of make test-operations, so that a change does not fail there for a fault that it has not caused.
var fixedSeeds = []uint64{1, 2, syncSeed, 4, 5, 8, 10, 27}

// syncSeed sets require, and writes while replication is stopped.
const syncSeed = 3

func TestSyncSeedWritesWhileReplicationIsStopped(t *testing.T) {
	sc := generate(syncSeed)
	if !sc.config.is("sync", "require") || sc.steps[0][0] != "stop-replication" || sc.steps[1][0] != "flood" {
		t.Errorf("the generator has changed, so choose another syncSeed:\n%s", sc)
	}
}

// programs returns the directory of the programs under test.
func programs(t testing.TB) string {
	cyrus.Require(t)
	bin, err := harness.Binaries()
	if err != nil {
		t.Fatal(err)
	}
	return bin
}

func duration(t *testing.T, variable string, otherwise time.Duration) time.Duration {
	d, err := time.ParseDuration(cmp.Or(os.Getenv(variable), otherwise.String()))
	if err != nil {
		t.Fatalf("%s: %v", variable, err)
	}
	return d
}

// play runs a script, and shrinks it for at most MURDER_SHRINK if it fails.
func play(t *testing.T, bin string, sc script) {
	if sc.config.hasHosts() {
		defer reserveHosts(t)()
	}
	t.Logf("the script:\n%s", sc)
	o := run(bin, sc)
	if o.failure == nil {
		if os.Getenv("MURDER_KEEP") != "" {
			t.Log(o.account)
		}
		return
	}
	sc.steps = sc.steps[:o.ran]
	if o.failure.kind != brokenTest {
		end := time.Now().Add(duration(t, "MURDER_SHRINK", 2*time.Minute))
		sc = shrink(sc, func(trial script) (int, bool) {
			if time.Now().After(end) {
				return 0, false
			}
			again := run(bin, trial)
			same := again.failure != nil && again.failure.kind == o.failure.kind
			if same {
				o = again
			}
			return again.ran, same
		})
	}
	t.Errorf("what happened:\n%s\n%v\n\nTo repeat it, save this and set MURDER_SCRIPT to the file:\n\n# %s\n%s", o.account, o.failure, o.failure.kind, sc)
}

// TestSeeds plays the scripts of fixedSeeds, or that of MURDER_SEED. With MURDER_SOAK it plays one seed after the other for so long.
func TestSeeds(t *testing.T) {
	t.Parallel()
	bin := programs(t)
	playSeed := func(t *testing.T, from uint64) {
		t.Logf("MURDER_SEED=%d does the same again", from)
		play(t, bin, generate(from))
	}
	if soak := duration(t, "MURDER_SOAK", 0); soak > 0 {
		var next atomic.Uint64
		next.Store(seed.Take(t))
		var workers sync.WaitGroup
		end := time.Now().Add(soak)
		for range 3 {
			workers.Go(func() {
				for time.Now().Before(end) {
					from := next.Add(1) - 1
					t.Run(fmt.Sprint(from), func(t *testing.T) { playSeed(t, from) })
				}
			})
		}
		workers.Wait()
		return
	}
	seeds := fixedSeeds
	if os.Getenv("MURDER_SCRIPT") != "" {
		t.Skip("only MURDER_SCRIPT is played")
	}
	if os.Getenv("MURDER_SEED") != "" {
		seeds = []uint64{seed.Take(t)}
	}
	for _, from := range seeds {
		t.Run(fmt.Sprint(from), func(t *testing.T) {
			t.Parallel()
			playSeed(t, from)
		})
	}
}

// eachScript runs a subtest for each script in dir, or for those that MURDER_SCRIPT matches. The first line of such a
// file names the invariant that it once broke.
func eachScript(t *testing.T, dir string, test func(t *testing.T, sc script, invariant string)) {
	files, err := filepath.Glob(cmp.Or(os.Getenv("MURDER_SCRIPT"), dir+"/*.txt"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts found; MURDER_SCRIPT needs an absolute path: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			sc, err := parseScript(string(text))
			if err != nil {
				t.Fatal(err)
			}
			first, _, _ := strings.Cut(string(text), "\n")
			test(t, sc, strings.TrimPrefix(first, "# "))
		})
	}
}

// TestScripts plays the scripts that have failed before.
func TestScripts(t *testing.T) {
	t.Parallel()
	bin := programs(t)
	eachScript(t, "testdata", func(t *testing.T, sc script, _ string) { play(t, bin, sc) })
}

// TestHostScripts plays a script for each fault of a host.
func TestHostScripts(t *testing.T) {
	if os.Getenv("MURDER_SCRIPT") != "" {
		t.Skip("TestScripts plays MURDER_SCRIPT")
	}
	bin := programs(t)
	eachScript(t, "testdata/hosts", func(t *testing.T, sc script, _ string) { play(t, bin, sc) })
}

// TestSyncScripts plays the scripts for synchronous replication.
func TestSyncScripts(t *testing.T) {
	if os.Getenv("MURDER_SCRIPT") != "" {
		t.Skip("TestScripts plays MURDER_SCRIPT")
	}
	t.Parallel()
	bin := programs(t)
	eachScript(t, "testdata/sync", func(t *testing.T, sc script, _ string) { play(t, bin, sc) })
}

// TestSoakFindings plays the scripts that have failed in long runs.
func TestSoakFindings(t *testing.T) {
	harness.Long(t)
	t.Parallel()
	bin := programs(t)
	eachScript(t, "testdata/soak", func(t *testing.T, sc script, _ string) { play(t, bin, sc) })
}

// TestFindsKnownFaults shows that the checks work: with the last release that had these faults, each script breaks its invariant.
func TestFindsKnownFaults(t *testing.T) {
	harness.Long(t)
	t.Parallel()
	cyrus.Require(t)
	bin := harness.Release{Commit: "3d11829"}.Programs(t)
	eachScript(t, "testdata", func(t *testing.T, sc script, invariant string) {
		o := run(bin, sc)
		if o.failure == nil || o.failure.kind != invariant {
			t.Fatalf("got %v, want: %s\n%s", o.failure, invariant, o.account)
		}
		t.Log(o.failure)
	})
}
