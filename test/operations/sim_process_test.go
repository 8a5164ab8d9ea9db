//go:build sim

package operations

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"murder/test/kit/seed"
	"murder/test/kit/simnet"
)

// Each simulated script runs in its own process. Nothing then has to end the daemons' goroutines, no package's state leads
// from one bubble to the next, and a panic fails only that script.

// simRoot is set in that process. It names the directory for the nodes' files.
const simRoot = "MURDER_SIM_ROOT"

// simReport is an outcome on its way between the processes.
type simReport struct {
	Kind, Detail, Account string
	Ran                   int
	Map                   []string
}

// simulate plays a script on a new simulated site.
func simulate(sc script) outcome { return simulateWith(os.Args[0], "", sc) }

func simulateWith(program, plantedFault string, sc script) outcome {
	broken := func(kind, detail string) outcome { return outcome{failure: &failure{kind, detail}, ran: len(sc.steps)} }
	root, err := os.MkdirTemp(fastDisk(), "murder-sim")
	if err != nil {
		return broken(brokenTest, err.Error())
	}
	defer os.RemoveAll(root)

	// One thread needs no locks between CPUs, and a larger heap costs more in page faults than it saves.
	cmd := exec.Command(program, "-test.run=^TestSimulatedProcess$")
	cmd.Env = append(os.Environ(), simRoot+"="+root, plantedVariable+"="+plantedFault, "GOMAXPROCS=1", "GOGC=200")
	var stdout, stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(sc.String()), &stdout, &stderr
	err = cmd.Run()

	var r simReport
	if err != nil || json.Unmarshal(stdout.Bytes(), &r) != nil {
		return broken(crashed, fmt.Sprintf("%v\n%.6000s%.6000s", err, &stdout, &stderr))
	}
	o := outcome{ran: r.Ran, account: r.Account, finalMap: r.Map}
	if r.Kind != "" {
		o.failure = &failure{r.Kind, r.Detail}
	}
	return o
}

// fastDisk returns a file system in memory if there is a large one, because the coordinators sync each commit.
func fastDisk() string {
	var stat syscall.Statfs_t
	if err := syscall.Statfs("/dev/shm", &stat); err == nil && uint64(stat.Bsize)*stat.Bavail > 2<<30 {
		return "/dev/shm"
	}
	return ""
}

// TestSimulatedProcess is the process that simulate starts.
func TestSimulatedProcess(t *testing.T) {
	root := os.Getenv(simRoot)
	if root == "" {
		t.Skip("other tests start it")
	}
	text, err := io.ReadAll(os.Stdin)
	if err != nil {
		t.Fatal(err)
	}
	sc, err := parseScript(string(text))
	if err != nil {
		t.Fatal(err)
	}
	if err := simnet.LetTimePassDuringLocks(); err != nil {
		t.Fatal(err)
	}
	if file := os.Getenv("MURDER_SIM_PROFILE"); file != "" {
		f, err := os.Create(file)
		if err != nil {
			t.Fatal(err)
		}
		pprof.StartCPUProfile(f)
	}

	var beats atomic.Int64
	go watchTime(&beats)
	today := time.Now()
	synctest.Test(t, func(*testing.T) {
		time.Sleep(time.Until(today)) // packages have noted the time of their initialization
		go func() {
			for range time.Tick(time.Second) {
				beats.Add(1)
			}
		}()

		abort := func(kind, detail string) { exitWith(outcome{failure: &failure{kind, detail}, ran: len(sc.steps)}) }
		p := &simPlatform{simCluster: &simCluster{network: simnet.New(seed.From(rand.Uint64())), root: root,
			nodes: map[string]*simNode{}, abort: abort}}
		o := runOn(p, sc)
		if commands := p.unmodelled(); len(commands) > 0 {
			o.failure = &failure{brokenTest, "the model of Cyrus lacks " + strings.Join(commands[:min(len(commands), 5)], ", ")}
		}
		exitWith(o)
	})
}

func exitWith(o outcome) {
	pprof.StopCPUProfile()
	r := simReport{Account: o.account, Ran: o.ran, Map: o.finalMap}
	if o.failure != nil {
		r.Kind, r.Detail = o.failure.kind, o.failure.detail
	}
	json.NewEncoder(os.Stdout).Encode(r)
	os.Exit(0)
}

// watchTime runs outside the bubble. Simulated time stops while a goroutine spins, or waits for something outside.
func watchTime(beats *atomic.Int64) {
	const patience = 30 * time.Second
	var last int64
	var usedBefore time.Duration
	for {
		time.Sleep(patience)
		if now := beats.Load(); now != last {
			last, usedBefore = now, cpuTime()
			continue
		}

		// On a busy host, a few seconds of work can take minutes.
		stacks := busyStacks()
		working := strings.Contains(stacks, " [runn")
		if !working || cpuTime()-usedBefore > patience {
			exitWith(outcome{failure: &failure{brokenTest, "simulated time has stopped:\n" + stacks}})
		}
	}
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for wrong arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// busyStacks returns the goroutines that keep simulated time from passing.
func busyStacks() string {
	stacks := make([]byte, 16<<20)
	var busy []string
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		head, _, _ := strings.Cut(stack, "\n")
		if strings.Contains(head, "synctest bubble") && !strings.Contains(head, "durable") {
			busy = append(busy, stack)
		}
	}
	return strings.Join(busy, "\n\n")
}
