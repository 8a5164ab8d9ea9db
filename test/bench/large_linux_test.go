package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"murder/test/kit/harness"
)

// largeSite is three coordinators and a frontend with a large map.
type largeSite struct {
	*testing.B
	*harness.Cluster
	peaks map[string]int64 // by metric
}

func (s *largeSite) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// step reports how long run takes.
func (s *largeSite) step(name string, run func() error) {
	began := time.Now()
	s.check(run())
	s.ReportMetric(time.Since(began).Seconds(), name+"-s")
	fmt.Printf("# %s: %v\n", name, time.Since(began).Round(10*time.Millisecond))
}

// peak notes the highest memory use of a node so far.
func (s *largeSite) peak(id, metric string) {
	s.peaks[metric] = max(s.peaks[metric], peakOf(s.PID(id)))
}

func (s *largeSite) awaitWhole() error {
	ctx, cancel := context.WithTimeout(s.Context(), 5*time.Minute)
	defer cancel()
	return s.AwaitWhole(ctx)
}

// What do real processes need with $MURDER_BENCH_LARGE mailboxes (default 10,000,000)? Backends register them through MUPDATE at
// a cluster of the latest release, which is then upgraded node by node. All other figures are of this tree. No backend has these
// mailboxes, so reconciliation is off.
func BenchmarkLargeSite(b *testing.B) {
	size, err := strconv.Atoi(cmp.Or(os.Getenv("MURDER_BENCH_LARGE"), "10000000"))
	if err != nil {
		b.Fatal("MURDER_BENCH_LARGE must be a number")
	}
	current, err := harness.Binaries()
	s := &largeSite{B: b, peaks: map[string]int64{}}
	s.check(err)
	s.Cluster = harness.Start(b, harness.Options{Bin: harness.Latest().Programs(b),
		Args: []string{"--set", "cluster.auto_finalize=never", "--set", "reconcile.every=0s"}})
	murderctl := func(args ...string) error {
		cmd := exec.CommandContext(b.Context(), filepath.Join(current, "murderctl"), append(args, "--addr", s.Env("C1_ADMIN"))...)
		out, err := cmd.CombinedOutput()
		if exit, ok := errors.AsType[*exec.ExitError](err); err == nil || ok && exit.ExitCode() == 1 && args[0] == "doctor" { // it has findings
			return nil
		}
		return fmt.Errorf("murderctl %v: %w: %s", args, err, out)
	}
	user := func(n int) string { return fmt.Sprintf("%06x-smith%d", uint32(n)*2654435761>>8, n) }
	s.step("register", func() error { return cmp.Or(register(s.Addr("c1", "mupdate"), size, user), s.awaitWhole()) })
	s.peak("f1", "frontend-registering-GB")
	for _, id := range s.Coordinators() {
		s.peak(id, "coordinator-registering-GB")
	}

	s.step("upgrade", func() error {
		for _, id := range []string{"f1", "c3", "c2", "c1"} {
			s.check(s.Stop(id))
			s.Use(id, current)
			s.check(s.Start(id))
			s.check(s.awaitWhole())
		}
		for end := time.Now().Add(time.Minute); ; time.Sleep(time.Second) { // until the last node has announced its version
			if err := murderctl("cluster", "finalize", "--yes"); err == nil || time.Now().After(end) {
				return err
			}
		}
	})
	s.step("doctor", func() error { return murderctl("doctor") })
	s.step("doctor-again", func() error { return murderctl("doctor") })

	time.Sleep(75 * time.Second) // cluster.snapshot_interval, after which every node has saved the map
	s.peak("f1", "frontend-GB")
	s.check(s.Stop("f1"))
	s.step("frontend-start", func() error { return s.Start("f1") })
	leader, err := s.Leader(b.Context())
	s.check(err)
	s.peak(leader, "coordinator-GB")
	s.check(s.Kill(leader))
	s.step("coordinator-restart", func() error { return s.Start(leader) })
	s.check(s.awaitWhole())

	host, _, err := net.SplitHostPort(s.Addr("f1", "http"))
	s.check(err)
	host = host[:strings.LastIndexByte(host, '.')+1] + "99"
	s.Use("a1", current)
	s.step("join", func() error {
		return s.Join(b.Context(), "a1", "agent", host, fmt.Sprintf("[mupdate]\nlisten = [%q]\n", host+":3905"))
	})
	s.check(s.Equal())
	s.peak("a1", "joined-GB")
	s.peak("f1", "frontend-GB")
	for _, id := range s.Coordinators() {
		s.peak(id, "coordinator-GB")
	}
	for metric, peak := range s.peaks {
		b.ReportMetric(float64(peak)/1e9, metric)
	}
	b.ReportMetric(0, "ns/op")
}
