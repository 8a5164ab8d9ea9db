//go:build cyrus

package moves

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"murder/cluster/moves/move"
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
// user of the source notices. Ten minutes need 13 GB of disk. The short form is in testLimits.
func TestDefaultRate(t *testing.T) {
	harness.Long(t)
	seconds := sizeFromEnv(t, "MURDER_RATE_SECONDS", 600)
	const rate, messages, messageSize = 20_000_000, 300, 1_000_000
	users, length := seconds*rate/(messages*messageSize)+2, time.Duration(seconds)*time.Second
	s := startCyrusDrainSite(t, drainUsers(users+2))
	source, args := s.servers[0], []string{"move", "user", "--by-day", "--to", string(s.servers[1])}
	s.as("cyrus", source, "CREATE template", "SETACL template anyone lrswi")
	s.fill("u0000", source, "template", messages, messageSize)
	for range users {
		u := s.addUser(source, 1)
		s.as(u.Name, source, "EXAMINE template", "COPY 1:* INBOX") // hard links at the source, but each is sent
		args = append(args, u.Name)
	}
	// The user under load moves last, so the source has that load in both measurements.
	last, bystander := s.addUser(source, 1), s.addUser(source, 1)
	_, check := s.busy(mbox.Name(last.Root()))
	commands := []string{"EXAMINE " + imapline.Quote(bystander.Folder(mailuser.SharedFolder)), "FETCH 1 BODY.PEEK[]"}
	before := s.probe(bystander, source, commands, min(length/2, time.Minute))

	id, began := s.start(append(args, last.Name)...).ID, time.Now()
	during := s.probe(bystander, source, commands, length)
	reached := s.metric(copiedBytes) / time.Since(began).Seconds()
	t.Logf("%.1f MB/s for %v", reached/1e6, length)
	for i, command := range commands {
		for _, percent := range []int{50, 95} {
			was, is := before[i][len(before[i])*percent/100], during[i][len(during[i])*percent/100]
			t.Logf("another user's %s: p%d is %v, and was %v: %.2f times", command, percent, is, was, float64(is)/float64(was))
		}
	}
	if reached > 1.1*rate {
		t.Error("the rate was exceeded")
	}
	s.await(id, func(p move.PlanStatus) bool { return p.Done == p.Total })
	check()
}

// probe repeats a user's commands at a backend for a while, and returns the sorted times of each command.
func (s *drainSite) probe(u mailuser.User, at mbox.Server, commands []string, length time.Duration) [][]time.Duration {
	s.t.Helper()
	c, err := u.Login(s.backends[at].IMAP)
	s.must(err)
	defer c.Close()
	times := make([][]time.Duration, len(commands))
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		for i, command := range commands {
			began := time.Now()
			_, err := c.OK("%s", command)
			s.must(err)
			times[i] = append(times[i], time.Since(began))
		}
	}
	for _, list := range times {
		slices.Sort(list)
	}
	return times
}
