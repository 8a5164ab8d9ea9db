package bench

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"murder/test/kit/imapline"
)

// operation is something that users do all day, on a connection that is kept, or (session) on a new one
// each time.
type operation[C io.Closer] struct {
	name  string
	conns int
	open  func(addr string) (C, error) // nil: do makes its own connection
	do    func(c C, t target) error
	size  int64 // octets that come with each, 0 if that is not the point
}

type imapOperation = operation[*imapline.Conn]

// sample is what one target did in one round.
type sample struct {
	rate     float64 // operations a second
	p50, p99 time.Duration
	cpu      time.Duration // of the target's processes, for each operation
}

// measureFor runs an operation on a target for a while.
func measureFor[C io.Closer](t target, op operation[C], span time.Duration) (s sample, err error) {
	conns := make([]C, op.conns)
	if op.open != nil {
		for i := range conns {
			if conns[i], err = op.open(t.addr); err != nil {
				return s, err
			}
			defer conns[i].Close()
		}
	}
	times := make([][]time.Duration, op.conns)
	var failed atomic.Value
	var wg sync.WaitGroup
	used, began := cpuOf(t.pid), time.Now()
	for i, c := range conns {
		wg.Go(func() {
			for time.Since(began) < span && failed.Load() == nil {
				start := time.Now()
				if err := op.do(c, t); err != nil {
					failed.Store(err)
					return
				}
				times[i] = append(times[i], time.Since(start))
			}
		})
	}
	wg.Wait()
	took := time.Since(began)
	used = cpuOf(t.pid) - used - time.Duration(t.idle*float64(took))
	if err, ok := failed.Load().(error); ok {
		return s, err
	}
	all := slices.Sorted(slices.Values(slices.Concat(times...)))
	n := len(all)
	return sample{rate: float64(n) / took.Seconds(), p50: all[n/2], p99: all[n*99/100], cpu: used / time.Duration(n)}, nil
}

// measureIdle finds out what targets use of a processor when nobody asks them anything, as a share of one:
// a frontend also hears from its cluster.
func measureIdle(targets []target) {
	const span = 3 * time.Second
	used := make([]time.Duration, len(targets))
	for i, t := range targets {
		used[i] = cpuOf(t.pid)
	}
	time.Sleep(span)
	for i := range targets {
		targets[i].idle = float64(cpuOf(targets[i].pid)-used[i]) / float64(span)
		if targets[i].idle > 0.001 {
			fmt.Printf("# %s uses %.1f %% of a processor when idle, which is not counted below\n", targets[i].name, 100*targets[i].idle)
		}
	}
}

// number reads a parameter of the benchmarks from the environment.
func number(name string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(name)); err == nil && n > 0 {
		return n
	}
	return otherwise
}

// wanted reports whether a name is among the words of a variable of the environment, which are separated by
// commas; without it all are.
func wanted(variable, name string) bool {
	words := os.Getenv(variable)
	return words == "" || slices.Contains(strings.Split(words, ","), name)
}

// results are the samples of each target by name; a target that failed has none.
type results map[string][]sample

// comparison lets the targets take turns at an operation. The first is named direct, and also ends each round.
func comparison[C io.Closer](op operation[C], targets []target, rounds int, span time.Duration) results {
	all := results{}
	if !wanted("MURDER_BENCH_OPS", op.name) {
		return all
	}
	targets = slices.DeleteFunc(slices.Clone(targets), func(t target) bool { return t.name != "direct" && !wanted("MURDER_BENCH_TARGETS", t.name) })
	broken := map[string]bool{}
	for range rounds {
		for _, t := range append(slices.Clone(targets), targets[0]) { // direct first and last
			if broken[t.name] {
				continue
			}
			s, err := measureFor(t, op, span)
			if err != nil {
				fmt.Printf("# %s fails at %s: %v\n", t.name, op.name, err)
				broken[t.name] = true
				continue
			}
			all[t.name] = append(all[t.name], s)
		}
	}
	return all
}

func (op operation[C]) title() string { return fmt.Sprintf("%s (%d)", op.name, op.conns) }

func (r results) print(what string, size int64, targets []target) {
	base := r["direct"]
	for _, t := range targets {
		samples := r[t.name]
		if len(samples) == 0 {
			continue
		}
		middle := func(value func(sample) float64) float64 {
			list := make([]float64, len(samples))
			for i, s := range samples {
				list[i] = value(s)
			}
			slices.Sort(list)
			return list[len(list)/2]
		}
		rate := fmt.Sprintf("%.0f/s", middle(func(s sample) float64 { return s.rate }))
		if size > 0 {
			rate = fmt.Sprintf("%.0f MB/s", middle(func(s sample) float64 { return s.rate * float64(size) / 1e6 }))
		}
		p50 := middle(func(s sample) float64 { return float64(s.p50.Microseconds()) / 1000 })
		p99 := middle(func(s sample) float64 { return float64(s.p99.Microseconds()) / 1000 })
		if t.name == "direct" {
			fmt.Printf("# %-24s %-15s %10s  p50 %.2f ms, p99 %.1f ms\n", what, t.name, rate, p50, p99)
			continue
		}
		ratios := make([]float64, len(samples))
		for i, s := range samples {
			ratios[i] = s.rate / ((base[2*i].rate + base[2*i+1].rate) / 2)
		}
		slices.Sort(ratios)
		fmt.Printf("# %-24s %-15s %10s  p50 %.2f ms, p99 %.1f ms  %.2f of direct (%.2f-%.2f)  cpu %.3f ms\n", what, t.name, rate, p50, p99,
			ratios[len(ratios)/2], ratios[0], ratios[len(ratios)-1], middle(func(s sample) float64 { return float64(s.cpu.Microseconds()) / 1000 }))
	}
}
