//go:build cyrus

package operations

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
)

var roundTime = flag.Duration("sync.round", 30*time.Second, "BenchmarkSync: the length of a round")

// BenchmarkSync compares a protected pair with sync_rightnow_channel directly to the replica. Each iteration gives both one round.
// The results are medians of the rounds. "ratio" is that of the rates for busy clients, and of the times for a lone one.
func BenchmarkSync(b *testing.B) {
	for _, link := range []struct {
		name  string
		delay time.Duration
	}{{"loopback", 0}, {"1ms", time.Millisecond}} {
		b.Run(link.name, func(b *testing.B) {
			p := &realPlatform{bin: programs(b)}
			defer reserveHosts(b)()
			s := &benchSite{realPlatform: p, site: &site{config: config{"hosts": "agents"}, platform: p, began: time.Now(), commandLimit: finalLimit}}
			defer s.close()
			s.guard(b, func() { s.start(link.delay) })

			run := func(name string, users int, measure func(*testing.B)) {
				b.Run(name, func(b *testing.B) { s.guard(b, func() { s.addUsers(users); measure(b) }) })
			}
			for _, verb := range []string{"delivery", "STORE", "CREATE", "APPEND", "FETCH"} {
				run("lone-"+verb, 40, func(b *testing.B) { s.compare(b, syncLoad{verb, 1, 40}) })
			}
			run("pipeline", 40, s.comparePipelines)
			for _, l := range []syncLoad{{"delivery", busyClients, 40}, {"delivery", busyClients, 400},
				{"STORE", busyClients, busyClients}, {"CREATE", busyClients, busyClients}, {"APPEND", busyClients, busyClients}} {
				run(fmt.Sprint("busy-", l.verb, "-", l.users), l.users, func(b *testing.B) { s.compare(b, l) })
			}
			run("beside-upload", 41, func(b *testing.B) { s.compareBeside(b, s.uploadGigabyte) })
			run("beside-corrupt", 41, func(b *testing.B) { s.compareBeside(b, s.corruptInbox) })
		})
	}
}

// guard turns a failure of the site into one of the benchmark.
func (s *benchSite) guard(b testing.TB, run func()) {
	defer func() {
		r := recover()
		if f, ok := r.(*failure); ok {
			b.Fatalf("%v\n%s\n%s", f, s.log.String(), s.logs(15))
		} else if r != nil {
			panic(r)
		}
	}()
	run()
}

// syncLoad is clients that repeat one command. A lone client pauses, so that it finds replication idle.
type syncLoad struct {
	verb           string
	clients, users int
}

// figures has each round's value, by unit.
type figures map[string][]float64

func (f figures) add(unit string, value float64) { f[unit] = append(f[unit], value) }

func (f figures) report(b *testing.B) {
	b.ReportMetric(0, "ns/op")
	for unit, values := range f {
		b.ReportMetric(quantile(values, 0.5), unit)
	}
}

func quantile(values []float64, q float64) float64 {
	return slices.Sorted(slices.Values(values))[int(q*float64(len(values)))]
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }

func (s *benchSite) compare(b *testing.B, l syncLoad) {
	reference := l
	if l.verb == "APPEND" { // sync_rightnow_channel skips an APPEND that gets an APPENDUID (Cyrus 3.6: imapd.c, cmd_append)
		reference.verb = "delivery"
	}

	warmUp := min(*roundTime/4, 3*time.Second) // starts Cyrus's processes, and opens the mailboxes
	s.round(s.baseline, reference, warmUp)
	s.round(s.ours, l, warmUp)

	all, baselineCPU, ourCPU := figures{}, figures{}, figures{}
	for b.Loop() {
		base, ours := s.round(s.baseline, reference, *roundTime), s.round(s.ours, l, *roundTime)
		base.record("base-", all, baselineCPU)
		ours.record("", all, ourCPU)

		if l.clients > 1 {
			all.add("ratio", ours.rate()/base.rate())
			all.add("base-op/s", base.rate())
			all.add("op/s", ours.rate())
			continue
		}
		all.add("ratio", ours.median()/base.median())
		if l.verb != "delivery" {
			all.add("to-delivery", ours.median()/s.round(s.ours, syncLoad{"delivery", 1, l.users}, *roundTime).median())
		}
	}

	all.report(b)
	if l.clients > 1 { // with a lone one, it is mostly that of periodic tasks
		b.Logf("CPU ms per command, baseline:%s\nCPU ms per command, protected:%s", baselineCPU.cpuLine(), ourCPU.cpuLine())
	}
}

func (f figures) cpuLine() (line string) {
	total := 0.0
	for _, kind := range slices.Sorted(maps.Keys(f)) {
		used := quantile(f[kind], 0.5)
		if total += used; used >= 0.01 {
			line += fmt.Sprintf(" %s %.2f,", kind, used)
		}
	}
	return fmt.Sprintf("%s total %.2f", line, total)
}

// result is that of a round.
type result struct {
	times      []float64     // of the commands, in milliseconds
	took       time.Duration // until the replica had everything
	cpu        map[string]time.Duration
	roundTrips []float64
}

func (r result) rate() float64   { return float64(len(r.times)) / r.took.Seconds() }
func (r result) median() float64 { return quantile(r.times, 0.5) }

func (r result) record(prefix string, all, cpu figures) {
	all.add(prefix+"ms", r.median())
	all.add(prefix+"p99-ms", quantile(r.times, 0.99))
	if len(r.roundTrips) > 0 {
		all.add(prefix+"rtt-ms", quantile(r.roundTrips, 0.5))
	}
	for kind, used := range r.cpu {
		cpu.add(kind, millis(used)/float64(len(r.times)))
	}
}

func (s *benchSite) round(p *benchPair, l syncLoad, length time.Duration) (r result) {
	commands := make([]func() error, l.clients)
	for i := range commands {
		var disconnect func() error
		commands[i], disconnect = s.connect(p, l, i)
		defer disconnect()
	}
	p.awaitReplica()

	ctx, stop := context.WithTimeout(context.Background(), length)
	defer stop()
	before, began, times := s.readUsage(p), time.Now(), make([][]float64, l.clients)
	var clients errgroup.Group
	for i, command := range commands {
		clients.Go(func() error {
			for len(times[i]) == 0 || ctx.Err() == nil {
				if l.clients == 1 {
					time.Sleep(100*time.Millisecond + rand.N(100*time.Millisecond))
				}
				sent := time.Now()
				if err := command(); err != nil {
					return fmt.Errorf("%s at %s: %w", l.verb, p.backend.Name, err)
				}
				times[i] = append(times[i], millis(time.Since(sent)))
			}
			return nil
		})
	}
	r.roundTrips = s.roundTrips(ctx)
	must(clients.Wait())

	r.took, r.times, r.cpu = time.Since(began), slices.Concat(times...), usedBetween(before, s.readUsage(p))
	if l.verb == "delivery" || l.verb == "APPEND" {
		p.stored += len(r.times)
	}
	r.took += p.awaitReplica()
	return r
}

// roundTrips measures the switch, which shares the CPU, until ctx ends. An idle host refuses each connection.
func (s *benchSite) roundTrips(ctx context.Context) (times []float64) {
	host, _, _ := strings.Cut(s.site.cluster.Addr("f2", "imap"), ":")
	for ; s.realPlatform.network != nil && ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		sent := time.Now()
		if _, err := s.dialAsClient(host + ":1"); errors.Is(err, syscall.ECONNREFUSED) {
			times = append(times, millis(time.Since(sent)))
		}
	}
	return times
}

var benchSerial atomic.Int64

// benchMessage has 4 kB, and comes from an MTA.
func benchMessage() string {
	id := fmt.Sprint("b", benchSerial.Add(1))
	return receivedField(id, time.Now()) + mailuser.Message(id, 4000)
}

// connect opens the session of one client.
func (s *benchSite) connect(p *benchPair, l syncLoad, client int) (command, disconnect func() error) {
	if l.verb == "delivery" {
		c := s.openLMTP()
		return func() error { return deliverTo(c, p.user(rand.N(l.users))) }, c.Close
	}

	c, sign := s.openInbox(p, client), "-"
	return func() (err error) {
		switch l.verb {
		case "APPEND":
			err = c.Append("INBOX", benchMessage())
		case "CREATE":
			_, err = c.OK("CREATE INBOX.f%d", benchSerial.Add(1))
		case "FETCH": // only the first sets \Seen
			_, err = c.OK("FETCH 1 BODY[]")
		case "STORE":
			sign = map[string]string{"-": "+", "+": "-"}[sign]
			_, err = c.OK(`STORE 1 %sFLAGS (\Flagged)`, sign)
		}
		return err
	}, c.Close
}

func (s *benchSite) openLMTP() *lmtpline.Conn {
	socket, err := s.dialAsClient(s.frontend("lmtp"))
	must(err)
	c, err := lmtpline.Open(socket)
	must(err)
	return c
}

func deliverTo(c *lmtpline.Conn, user string) error {
	replies, err := c.Deliver(benchMessage(), user)
	if err == nil && replies[0].Code != 250 {
		return errors.New(replies[0].String())
	}
	return err
}

// openInbox selects a user's inbox, whose first message is not flagged.
func (s *benchSite) openInbox(p *benchPair, user int) *imapline.Conn {
	mta := s.openLMTP()
	defer mta.Close()
	must(deliverTo(mta, p.user(user)))
	p.stored++

	c, err := s.login(s.frontend("imap"), p.user(user))
	must(err)
	for _, command := range []string{"SELECT INBOX", `STORE 1 -FLAGS (\Flagged)`} {
		_, err := c.OK("%s", command)
		must(err)
	}
	return c
}

// comparePipelines reports the time of 1,000 pipelined STOREs, and its ratio to that with the mode off.
func (s *benchSite) comparePipelines(b *testing.B) {
	all := figures{}
	for b.Loop() {
		s.setMode("off")
		off := s.timePipeline()
		s.setMode("require")
		protected := s.timePipeline()

		all.add("off-ms", off)
		all.add("ms", protected)
		all.add("ratio", protected/off)
	}
	all.report(b)
}

func (s *benchSite) timePipeline() float64 {
	const stores = 1000

	c := s.openInbox(s.ours, 0)
	defer c.Close()
	s.ours.awaitReplica()
	var commands strings.Builder
	for i := range stores {
		fmt.Fprintf(&commands, "p%d STORE 1 %cFLAGS (\\Flagged)\r\n", i, "+-"[i%2])
	}

	sent := time.Now()
	must(c.Raw(commands.String()))
	for i := range stores {
		reply, err := c.Answer(fmt.Sprint("p", i))
		if must(err); reply.Status != "OK" {
			fail(stopped, "STORE: "+reply.Text)
		}
	}
	return millis(time.Since(sent))
}
