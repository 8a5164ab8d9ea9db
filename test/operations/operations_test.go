//go:build cyrus

package operations

import (
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"testing"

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

// checkModel is set if the simulation is built too.
var checkModel func(t *testing.T, sc script, real outcome)

func play(t *testing.T, bin string, sc script) outcome {
	if sc.config.hasHosts() {
		defer reserveHosts(t)()
	}
	t.Logf("the script:\n%s", sc)
	return playWith(t, func(sc script) outcome { return run(bin, sc) }, sc)
}

// TestSeeds plays the scripts of fixedSeeds, or that of MURDER_SEED. With MURDER_SOAK it plays one seed after the other for so long.
func TestSeeds(t *testing.T) {
	t.Parallel()
	bin := programs(t)
	if os.Getenv("MURDER_SCRIPT") != "" {
		t.Skip("only MURDER_SCRIPT is played")
	}
	eachSeed(t, fixedSeeds, 3, func(t *testing.T, from uint64) {
		t.Logf("MURDER_SEED=%d does the same again", from)
		play(t, bin, withBackups(withChanges(generate(from), from), from))
	})
}

// TestScripts plays kept scripts, or those of MURDER_SCRIPT. Each must end in the same way in the simulation.
func TestScripts(t *testing.T) {
	t.Parallel()
	bin := programs(t)
	files := scriptFiles(t, keptScripts...)
	switch {
	case os.Getenv("MURDER_SCRIPT") != "":
	case harness.IsLong():
		files = append(files, scriptFiles(t, "testdata/backups")...)
	case beforeRelease():
		files = slices.DeleteFunc(files, func(file string) bool {
			sc, _ := readScript(t, file)
			return isFullySimulated(sc)
		})
	default:
		files = append(chosenByCommit(files, 10), scriptFiles(t, "testdata/backups")...)
	}

	eachScript(t, files, func(t *testing.T, sc script, _ string) {
		if o := play(t, bin, sc); o.failure == nil && checkModel != nil && sc.config.is("backups", "no") {
			checkModel(t, sc, o)
		}
	})
}

// isFullySimulated reports whether make test-sim has all options and checks of a script.
func isFullySimulated(sc script) bool {
	isSet := func(option string) bool { return !sc.config.is(option, options[option][0]) }
	isCheckedOnlyOnCyrus := func(st step) bool { return st[0] == "begin-changes" || st[0] == "resend" }
	return !slices.ContainsFunc(unmodelledOptions, isSet) && !slices.ContainsFunc(sc.steps, isCheckedOnlyOnCyrus)
}

func beforeRelease() bool { return harness.IsLong() || os.Getenv("MURDER_RELEASES") == "1" }

// chosenByCommit returns a sample that is the same in each run on one commit.
func chosenByCommit(files []string, count int) []string {
	commit, _ := exec.Command("git", "rev-parse", "HEAD").Output() // all source archives get the same sample
	random := seed.From(uint64(crc32.ChecksumIEEE(commit)))
	random.Shuffle(len(files), func(i, j int) { files[i], files[j] = files[j], files[i] })
	return files[:count]
}
