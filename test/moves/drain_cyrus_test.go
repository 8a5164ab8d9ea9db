//go:build cyrus

package moves

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"murder/cluster/move"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
)

func TestPlansOnCyrus(t *testing.T) {
	t.Parallel()
	testPlans(t, startCyrusDrainSite)
}

func startCyrusDrainSite(t *testing.T, logins []string) *drainSite {
	cyrus.Require(t)
	net, err := loopback.ClaimOrWait()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { net.Release() })
	o := cyrus.Options{Net: net, Backends: 3, Users: logins}
	args, err := cyrus.ClusterArgs(o)
	if err != nil {
		t.Fatal(err)
	}
	s := newDrainSite(t, harness.Options{Net: net, Args: args})
	o.Mupdate, o.Users = s.Addr("c1", "mupdate"), []string{}
	rig := cyrus.Start(t, o)
	s.spools = map[mbox.Server]string{}
	for _, name := range []string{"be1", "be2", "be3"} {
		n := rig.Node(name)
		server := mbox.Server(n.Server)
		s.servers, s.spools[server] = append(s.servers, server), filepath.Join(rig.Dir, name, "spool")
		s.backends[server] = mailuser.Backend{IMAP: n.Addr(cyrus.IMAPPort), Sieve: n.Addr(cyrus.SievePort)}
	}
	return s
}

// TestDefaultRate copies at the default rate for ten minutes, or for MURDER_RATE_SECONDS, and reports the rate and what another
// user of the source notices. Ten minutes need 24 GB of disk. The short form is in testLimits.
func TestDefaultRate(t *testing.T) {
	harness.Long(t)
	seconds := sizeFromEnv(t, "MURDER_RATE_SECONDS", 600)
	const rate, users, messageSize = 20_000_000, 4, 1_000_000
	s := startCyrusDrainSite(t, drainUsers(users+1))
	source, args := s.servers[0], []string{"move", "user", "--to", string(s.servers[1])}
	for range users {
		u := s.addUser(source, 1)
		s.fill(u.Name, source, "INBOX", seconds*rate/users/messageSize, messageSize)
		args = append(args, u.Name)
	}
	bystander := s.addUser(source, 1)
	_, check := s.busy("user.u0000")
	p95 := func(times []time.Duration) time.Duration {
		return slices.Sorted(slices.Values(times))[len(times)*95/100]
	}
	stop := s.probe(bystander, source)
	time.Sleep(time.Duration(seconds) * time.Second / 4) // the length of a measurement
	before := p95(stop())

	stop = s.probe(bystander, source)
	began := time.Now()
	id := s.start(args...).ID
	s.await(id, func(p move.PlanStatus) bool { return p.Done == p.Total })
	reached, during := s.metric(copiedBytes)/time.Since(began).Seconds(), p95(stop())
	check()
	t.Logf("%.1f MB/s for %v; another user's p95 is %v, and was %v: %.2f times", reached/1e6, time.Since(began).Round(time.Second), during, before, float64(during)/float64(before))
	if reached > 1.1*rate {
		t.Error("the rate was exceeded")
	}
}

// probe repeats a command of a user at a backend until stop is called, which returns the time of each.
func (s *drainSite) probe(u mailuser.User, at mbox.Server) (stop func() []time.Duration) {
	s.t.Helper()
	c, err := u.Login(s.backends[at].IMAP)
	s.must(err)
	ctx, cancel := context.WithCancel(s.t.Context())
	result := make(chan []time.Duration, 1)
	go func() {
		defer c.Close()
		var times []time.Duration
		for ; ctx.Err() == nil || len(times) == 0; time.Sleep(20 * time.Millisecond) {
			began := time.Now()
			_, err := c.OK("EXAMINE %s", imapline.Quote(u.Folder(mailuser.SharedFolder)))
			if err == nil {
				_, err = c.OK("FETCH 1 BODY.PEEK[]")
			}
			if times = append(times, time.Since(began)); err != nil {
				times = nil
				break
			}
		}
		result <- times
	}()
	return func() []time.Duration {
		cancel()
		times := <-result
		if times == nil {
			s.t.Fatalf("%s could not read mail", u.Name)
		}
		return times
	}
}
