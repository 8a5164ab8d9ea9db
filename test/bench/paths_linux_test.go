package bench

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/hosts"
)

var (
	pathSeed    = flag.Uint64("paths.seed", 1, "BenchmarkPaths: the seed of the users, folders and messages")
	pathPercent = flag.Int("paths.percent", 100, "BenchmarkPaths: the size of both sites, at least 10; less starts sooner, but the titles then overstate it")
	pathCreated = flag.Int("paths.create", 500, "BenchmarkPaths: the users of mailbox create --file on the large site")
	pathSpan    = flag.Duration("paths.span", time.Second, "BenchmarkPaths: a quick row repeats its rounds for this long")
)

// path is a row of the table: something that a user or an operator waits for.
type path struct {
	name  string // of the sub-benchmark
	title string
	// writes means that murder waits for the replica, and the other sides do not.
	writes bool
	// rounds is set for a path that is slow or uses something up. It then has no warm-up round.
	rounds int
	// sides returns murder first. It also creates what only this path needs.
	sides func(*pathSite) []side
	// run checks its result, and returns the time of the part that counts.
	run func(s *pathSite, at side, round int) time.Duration
}

// side is one way to do a path's job.
type side struct{ name, addr string }

const (
	murderSide = "murder"
	cyrusSide  = "Cyrus"
)

// timing is the median time of each side, by name.
type timing map[string]time.Duration

// BenchmarkPaths prints a table of everything that users wait for, in the recommended setup, on a small site and on one ten
// times as large. docs/reference/measurements.md describes the method. A site starts with its first selected row:
//
//	go test -run '^$' -bench 'Paths/small/LIST' ./test/bench
func BenchmarkPaths(b *testing.B) {
	cyrus.Require(b)
	if !hosts.IsIsolated() {
		runPathsIsolated(b)
		return
	}
	if out, err := exec.Command("sh", "-ec", pathHostScript).CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}

	paths := slices.Concat(imapPaths, protocolPaths, operatorPaths)
	small := measureSite(b, "small", 1, paths)
	large := measureSite(b, "large", 10, paths)
	printPaths(paths, small, large)
}

// pathHostScript puts all files in memory, and turns off delayed ACKs on the peers' addresses. Otherwise a peer that leaves Nagle's
// algorithm on would wait 40 ms for an ACK. murder gets no such help. The hosts file is for mbsync.
const pathHostScript = `
mount -t tmpfs -o mode=755 paths "$TMPDIR"
cp /etc/hosts "$TMPDIR/hosts"
mount --bind "$TMPDIR/hosts" /etc/hosts
ip route add local ` + peerNet + `0/24 dev lo table local src ` + peerNet + `1 quickack 1
`

// runPathsIsolated repeats the benchmark in namespaces where it may mount and route.
func runPathsIsolated(b *testing.B) {
	if err := hosts.Available(); err != nil {
		b.Skip(err)
	}
	bin, err := harness.Binaries()
	if err != nil {
		b.Fatal(err)
	}

	_, rows, _ := strings.Cut(flag.Lookup("test.bench").Value.String(), "/")
	cmd := hosts.Isolated(append(os.Args[1:], "-test.run=^$", "-test.bench=^BenchmarkPaths$/"+rows, "-test.benchtime=1x", "-test.count=1")...)
	cmd.Env = append(cmd.Env, "MURDER_BIN="+bin)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		b.Fatal(err)
	}
	b.SkipNow() // it has no figure of its own, and must not run again with a larger b.N
}

// measureSite returns the timings of the selected paths, by name.
func measureSite(b *testing.B, name string, scale int, paths []path) map[string]timing {
	timings := map[string]timing{}
	b.Run(name, func(b *testing.B) {
		s := &pathSite{scale: scale}
		defer s.close()
		for _, p := range paths {
			b.Run(p.name, func(b *testing.B) {
				s.use(b)
				timings[p.name] = s.measure(p)

				b.ReportMetric(0, "ns/op")
				for side, took := range timings[p.name] {
					b.ReportMetric(took.Seconds()*1000, side+"-ms")
				}
			})
		}
	})
	return timings
}

// measure lets the sides take turns, in an order that changes with each round.
func (s *pathSite) measure(p path) timing {
	const leastRounds, mostRounds = 5, 101

	sides := p.sides(s)
	s.awaitProtected()
	play := func(at side, round int) time.Duration {
		took := p.run(s, at, round)
		switch { // or the next side would pay for this one's replication
		case p.writes && p.rounds > 0:
			s.awaitBacklog()
		case p.writes:
			s.awaitReplica()
		}
		return took
	}
	least, most := p.rounds, p.rounds
	if p.rounds == 0 {
		least, most = leastRounds, mostRounds
		for _, at := range sides {
			play(at, 0)
		}
	}

	times := map[string][]time.Duration{}
	for round, began := 1, time.Now(); round <= least || round <= most && time.Since(began) < *pathSpan; round++ {
		s.rand.Shuffle(len(sides), func(i, j int) { sides[i], sides[j] = sides[j], sides[i] })
		for _, at := range sides {
			times[at.name] = append(times[at.name], play(at, round))
		}
	}
	if pair := s.pair(); !pair.Protected {
		s.Fatalf("the pair has lost its protection, so writes may not have waited: %s", pair.UnprotectedReason)
	}

	medians := timing{}
	for name, list := range times {
		slices.Sort(list)
		medians[name] = (list[(len(list)-1)/2] + list[len(list)/2]) / 2
	}
	return medians
}

func timed(job func()) time.Duration {
	began := time.Now()
	job()
	return time.Since(began)
}

func printPaths(paths []path, small, large map[string]timing) {
	fmt.Print("\n| Path | Small site | ÷ Cyrus | ÷ fastest proxy | Large site | ÷ Cyrus | ÷ fastest proxy | Large ÷ small |\n",
		"|---|---|---|---|---|---|---|---|\n")
	for _, p := range paths {
		s, l := small[p.name], large[p.name]
		if s == nil && l == nil {
			continue
		}
		title := p.title
		if p.writes {
			title += " †"
		}
		cells := slices.Concat([]string{title}, s.cells(), l.cells(), []string{timeRatio(l[murderSide], s[murderSide])})
		fmt.Printf("| %s |\n", strings.Join(cells, " | "))
	}
	fmt.Printf("\n† Only murder waits for the replica. The seed is %d.\n\n", *pathSeed)
}

// cells returns murder's time, and its ratios to Cyrus alone and to the fastest proxy.
func (t timing) cells() []string {
	var fastest string
	for name, took := range t {
		if name != murderSide && name != cyrusSide && (fastest == "" || took < t[fastest]) {
			fastest = name
		}
	}
	ours := t[murderSide]
	return []string{shortTime(ours), timeRatio(ours, t[cyrusSide]), strings.TrimSpace(timeRatio(ours, t[fastest]) + " " + fastest)}
}

func timeRatio(a, b time.Duration) string {
	if a == 0 || b == 0 {
		return ""
	}
	return fmt.Sprintf("%.2f", float64(a)/float64(b))
}

func shortTime(d time.Duration) string {
	switch ms := d.Seconds() * 1000; {
	case d == 0:
		return ""
	case ms < 1:
		return fmt.Sprintf("%.2f ms", ms)
	case ms < 10:
		return fmt.Sprintf("%.1f ms", ms)
	case ms < 1000:
		return fmt.Sprintf("%.0f ms", ms)
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
