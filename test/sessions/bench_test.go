//go:build cyrus

package sessions

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
)

// bench is one Cyrus backend behind two frontends: f1 can resume sessions, and f2 cannot.
type bench struct {
	*site
	inbox *folder
}

var frontends = []struct{ name, id string }{{"plain", "f2"}, {"resuming", "f1"}}

func startBench(b *testing.B) *bench {
	cyrus.Require(b)
	net, err := loopback.Claim()
	check(b, err)
	b.Cleanup(func() { _ = net.Release() })
	o := cyrus.Options{Net: net, Backends: 1, Users: []string{owner}}
	args, err := cyrus.ClusterArgs(o)
	check(b, err)
	args = append(args, "--set", "f2/imap.resume_for=0s")
	s := &site{Cluster: harness.Start(b, harness.Options{Net: net, Coordinators: 1, Frontends: 2, Args: args})}

	o.Mupdate = s.Addr("c1", "mupdate")
	s.rig, err = cyrus.New(o)
	check(b, err)
	b.Cleanup(s.rig.Close)
	s.nodes = s.rig.Backends()
	conf := filepath.Join(s.rig.Dir, "be1", "cyrus.conf")
	text, err := os.ReadFile(conf)
	check(b, err)
	check(b, os.WriteFile(conf, regexp.MustCompile(`maxchild=\d+`).ReplaceAll(text, []byte("maxchild=-1")), 0o644))
	check(b, s.rig.StartAll())
	s.createOwner(b)
	ready := &bench{s, s.folder(b, 300)}
	for _, f := range frontends { // they started before Cyrus, and may still avoid it
		until(b, "frontend "+f.id, func() bool {
			c, err := ready.open(f.id)
			if c != nil {
				check(b, c.Close())
			}
			return err == nil
		})
	}
	return ready
}

func (s *bench) open(id string) (*imapline.Conn, error) {
	c, err := imapline.Login(s.Addr(id, "imap"), owner, "labpass")
	if err == nil {
		c.Patience = 10 * time.Minute
		_, err = c.OK("SELECT %s", s.inbox.name())
	}
	return c, err
}

// crowd opens MURDER_BENCH_SESSIONS sessions, eight at a time, and leaves them in IDLE.
func (s *bench) crowd(b *testing.B, id string) []*imapline.Conn {
	n, err := strconv.Atoi(os.Getenv("MURDER_BENCH_SESSIONS"))
	if err != nil {
		n = 1000
	}
	all := make([]*imapline.Conn, n)
	var work sync.WaitGroup
	for first := range 8 {
		work.Go(func() {
			for i := first; i < n && !b.Failed(); i += 8 {
				c, err := s.open(id)
				if err == nil {
					_, err = c.Send("IDLE")
				}
				if all[i] = c; err != nil {
					b.Error(err)
				}
			}
		})
	}
	if work.Wait(); b.Failed() {
		b.FailNow()
	}
	return all
}

func closeAll(all []*imapline.Conn) {
	for _, c := range all {
		_ = c.Close() // it is of no more use
	}
}

// Does the ability to resume slow down the relay or short sessions? Compare with benchstat -col /frontend.
func BenchmarkRelay(b *testing.B) {
	s := startBench(b)
	for _, f := range frontends {
		b.Run("op=fetch/frontend="+f.name, func(b *testing.B) {
			c, err := s.open(f.id)
			check(b, err)
			for b.Loop() {
				check(b, c.Pipeline(50, "FETCH 1:20 (UID FLAGS)"))
			}
			check(b, c.Close())
		})
		b.Run("op=session/frontend="+f.name, func(b *testing.B) {
			for b.Loop() {
				c, err := s.open(f.id)
				check(b, err)
				_, err = c.OK("LOGOUT")
				check(b, err)
				_ = c.Close() // the server has closed it
			}
		})
	}
}

// memory returns a frontend's live heap and stacks in kB. Its resident size would not do: that can include 4 MB of garbage, which
// is more than the snapshots of 1,000 sessions.
func (s *bench) memory(b *testing.B, id string) float64 {
	const collections = "go_gc_duration_seconds_count"
	time.Sleep(5 * time.Second) // until the sessions have their snapshots, and are parked
	now, err := s.Metrics(b.Context(), id)
	check(b, err)
	// The garbage of these requests causes collections. It takes two to empty a sync.Pool, and one may be running.
	for enough, end := now[collections]+3, time.Now().Add(patience); now[collections] < enough; {
		if time.Now().After(end) {
			b.Fatalf("%s has not collected its garbage", id)
		}
		now, err = s.Metrics(b.Context(), id)
		check(b, err)
	}
	live := now["go_memstats_next_gc_bytes"] / (1 + now["go_gc_gogc_percent"]/100)
	return (live + now["go_memstats_stack_inuse_bytes"]) / 1000
}

// How much more memory does a session in IDLE need with a full snapshot than without any?
func BenchmarkIdleMemory(b *testing.B) {
	s := startBench(b)
	for b.Loop() {
		var each []float64
		for _, f := range frontends {
			first := s.crowd(b, f.id) // pays for what the process allocates only once
			base := s.memory(b, f.id)
			second := s.crowd(b, f.id)
			each = append(each, (s.memory(b, f.id)-base)/float64(len(second)))
			closeAll(append(first, second...))
		}
		b.ReportMetric(each[0], "kB-plain")
		b.ReportMetric(each[1]-each[0], "kB-more")
	}
}

// How long do idle sessions take to resume after a crash of Cyrus, compared with as many logins? Their mailbox has changed, so
// each needs two connections.
func BenchmarkResume(b *testing.B) {
	s := startBench(b)
	for b.Loop() {
		began := time.Now()
		all := s.crowd(b, "f1")
		logins := time.Since(began)
		time.Sleep(5 * time.Second) // for the last snapshots
		check(b, s.Pause("f1"))
		s.crash(b)
		s.inbox.add(b, 1)
		began = time.Now()
		check(b, s.Resume("f1"))
		for _, c := range all {
			for line := ""; !strings.HasSuffix(line, " EXISTS"); {
				var err error
				line, err = c.Line(10 * time.Minute)
				check(b, err)
			}
		}
		b.ReportMetric(logins.Seconds(), "s-logins")
		b.ReportMetric(time.Since(began).Seconds()/logins.Seconds(), "resume/logins")
		closeAll(all)
	}
}
