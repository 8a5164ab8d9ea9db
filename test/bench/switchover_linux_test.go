package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/cluster/pairs/switchover"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
)

// switchSite has from replicate to to through a coordinator, with the lines that backend replica set prints.
type switchSite struct {
	moveSite
	mailboxes, sent int
}

func startSwitchSite(b *testing.B) *switchSite {
	cyrus.Require(b)
	s := &switchSite{moveSite: moveSite{B: b}}
	net, err := loopback.Claim()
	s.check(err)
	b.Cleanup(func() { net.Release() })
	o := cyrus.Options{Net: net, Users: []string{}, LoginOf: map[string]string{"be1": "be1", "be2": "be2"}}
	args, err := cyrus.ClusterArgs(o)
	s.check(err)
	args = append(args, "--mupdate-backend", "be1:labpass=be1.rig.test", "--mupdate-backend", "be2:labpass=be2.rig.test")
	s.cluster = harness.Start(b, harness.Options{Net: net, Coordinators: 1, Args: args})
	o.Mupdate = s.cluster.Addr("c1", "mupdate")
	rig, err := cyrus.New(o)
	s.check(err)
	b.Cleanup(rig.Close)
	s.from, s.to, s.dialer = rig.Node("be1"), rig.Node("be2"), adminDialer(rig)
	if _, err := s.cluster.Murderctl(b.Context(), "c1", "backend", "replica", "sync", s.from.Server, "off"); err != nil {
		b.Fatal(err)
	}
	out, err := s.cluster.Murderctl(b.Context(), "c1", "backend", "replica", "set", s.from.Server, "--on", s.to.Server)
	s.check(err)
	_, printed, _ := strings.Cut(string(out), "# imapd.conf\n")
	imapdConf, printed, _ := strings.Cut(printed, "# cyrus.conf\n")
	for _, n := range rig.Backends() {
		s.check(n.Extend(imapdConf, printed[:strings.LastIndex(printed, "}")+1]+"\n"))
	}
	s.check(rig.StartAll())
	return s
}

// grow adds users with ten mailboxes each, and waits until the replica has them. CREATE would take five times as long.
func (s *switchSite) grow(mailboxes int) {
	c, err := s.dialer.Dial(s.Context(), mbox.Server(s.from.Server))
	s.check(err)
	defer c.Close()
	var last string
	for s.mailboxes < mailboxes {
		user := fmt.Sprint("u", s.mailboxes/10)
		if last = "user." + user; s.mailboxes%10 > 0 {
			last += fmt.Sprint(".f", s.mailboxes%10)
		}
		f := cyrusadmin.EmptyFolder(mbox.Name(last), strings.ToLower(rand.Text()[:24]), "default", mbox.ACL(user+"\tlrswipkxtecdan\t"))
		s.check(c.Apply(s.Context(), f, nil))
		if s.mailboxes++; s.mailboxes%10_000 == 0 || s.mailboxes == mailboxes {
			_, err := s.from.Exec("ctl_mboxlist", "-m")
			s.check(err)
		}
	}
	replica, err := s.to.IMAP("cyrus")
	s.check(err)
	defer replica.Close()
	for deadline := time.Now().Add(time.Hour); ; time.Sleep(time.Second) {
		if _, err := replica.OK("GETACL %s", last); err == nil || time.Now().After(deadline) {
			s.check(err)
			return
		}
	}
}

// deliver sends one message after another until ctx ends, and returns the seconds that the slowest took.
func (s *switchSite) deliver(ctx context.Context) (slowest float64, err error) {
	c, err := lmtpline.Dial(s.cluster.Addr("f1", "lmtp"))
	if err != nil {
		return 0, err
	}
	defer c.Close()
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		s.sent++
		began := time.Now()
		replies, err := c.Deliver(mailuser.Message(fmt.Sprint("m", s.sent), 2000), fmt.Sprint("u", s.sent%(s.mailboxes/10)))
		if err != nil || replies[0].Code != 250 {
			return 0, errors.Join(err, fmt.Errorf("a delivery failed: %v", replies))
		}
		slowest = max(slowest, time.Since(began).Seconds())
	}
	return slowest, nil
}

// switchOver follows the job itself, because murderctl's own wait would meet the harness's time limit.
func (s *switchSite) switchOver() error {
	var report switchover.Report
	if err := s.cluster.MurderctlJSON(s.Context(), "c1", &report, "backend", "switch-over", s.from.Server, "--yes", "--detach"); err != nil {
		return err
	}
	client, err := s.cluster.Admin("c1")
	if err != nil {
		return err
	}
	defer client.Close()
	for ; ; time.Sleep(200 * time.Millisecond) {
		list, err := switchover.List.Do(s.Context(), client)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(list, func(st switchover.Status) bool { return st.Job == report.Job && st.Finished })
		if i < 0 {
			continue
		}
		if !list[i].Switched || list[i].Warning != "" {
			return fmt.Errorf("the switchover failed: %+v", list[i])
		}
		return nil
	}
}

// pause switches over, and returns for how long a delivery was kept waiting.
func (s *switchSite) pause() (seconds float64) {
	ctx, stop := context.WithCancel(s.Context())
	var delivering sync.WaitGroup
	var failed error
	delivering.Go(func() { seconds, failed = s.deliver(ctx) })
	err := s.switchOver()
	stop()
	delivering.Wait()
	s.check(errors.Join(err, failed))
	s.from, s.to = s.to, s.from
	return seconds
}

// For how long does a switchover keep a delivery waiting, and how much longer with ten times the mailboxes? Each figure is the
// median of three switchovers.
func BenchmarkSwitchover(b *testing.B) {
	small, err := strconv.Atoi(cmp.Or(os.Getenv("MURDER_BENCH_SWITCHED"), "10000"))
	if err != nil || small < 10 {
		b.Fatal("MURDER_BENCH_SWITCHED must be a number of at least 10")
	}
	s := startSwitchSite(b)
	var pauses [2]float64
	for i, mailboxes := range []int{small, 10 * small} {
		s.grow(mailboxes)
		pauses[i] = slices.Sorted(slices.Values([]float64{s.pause(), s.pause(), s.pause()}))[1]
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(pauses[0], "s-small")
	b.ReportMetric(pauses[1], "s-large")
	b.ReportMetric(pauses[1]/pauses[0], "large/small")
}
