//go:build cyrus

package operations

import (
	"cmp"
	"crypto/sha1"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/test/cyrus"
	"murder/test/kit/mailuser"
	"murder/test/kit/mupdateline"
)

const (
	// crowdWait is the wait of the automatic failover.
	crowdWait = 20 * time.Second
	// crowdLimit is for steps that touch every user.
	crowdLimit = 20 * time.Minute
)

// How long does one user wait for the automatic failover of a large backend? first-s is from the power cut, less the configured
// wait, until the last user in the map has received and read a message. later-s is the slowest of 20 others after that.
func BenchmarkWaitingUser(b *testing.B) {
	for b.Loop() {
		withCrowd(b, 20_000, []string{"Drafts", "Junk", "Sent", "Trash"}, func(s *site, users []*probedUser) {
			slices.Reverse(users)
			cut := s.cutPower()
			s.awaitUsers(users[:1])
			b.ReportMetric((time.Since(cut) - crowdWait).Seconds(), "first-s")

			var slowest time.Duration
			for _, user := range users[1:21] {
				slowest = max(slowest, s.timeRoundTrip(user))
			}
			b.ReportMetric(slowest.Seconds(), "later-s")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// How long after the old server's start is the pair protected again, and does mail stall meanwhile? The server starts as soon as the
// failover has ended. slowest-s is the longest that a user took to receive and read a message.
func BenchmarkRejoin(b *testing.B) {
	for b.Loop() {
		withCrowd(b, 5000, []string{"Sent"}, func(s *site, users []*probedUser) {
			old, successor := s.server("be1"), s.server("be3")
			s.cutPower()
			s.awaitUsers(users[:1])
			if !await(crowdLimit, func() bool { return s.pairs()[0].State == "returned" }) {
				fail(stopped, "the failover does not end")
			}

			began, cpuBefore := time.Now(), cpuByProgram()
			s.repairHost(old.Name)
			s.awaitAgent(old) // in the order of the units
			must(old.Start())
			old.startSync()
			stopPush, err := old.node().Background("ctl_mboxlist", "-m") // as the manual's murder-push does
			must(err)
			defer stopPush()

			var slowest, returned time.Duration
			for i, p := 0, s.pairOf(successor); !p.Protected; i, p = i+1, s.pairOf(successor) {
				if time.Since(began) > crowdLimit {
					fail(stopped, fmt.Sprintf("the pair does not become protected: %+v", s.pairs()))
				}
				if p.Replica == "" {
					returned = time.Since(began)
				}
				slowest = max(slowest, s.timeRoundTrip(users[i%len(users)]))
				time.Sleep(time.Second / 2)
			}
			b.ReportMetric(time.Since(began).Seconds(), "protected-s")
			b.ReportMetric(returned.Seconds(), "return-s")
			for program, used := range cpuByProgram() {
				b.ReportMetric((used - cpuBefore[program]).Seconds(), program+"-cpu-s")
			}
			b.ReportMetric(slowest.Seconds(), "slowest-s")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// cpuByProgram adds up the CPU time of murderd and of Cyrus in this PID namespace, with that of their exited children.
func cpuByProgram() map[string]time.Duration {
	programs := map[string]string{"(murderd)": "murderd", "(master)": "cyrus", "(cyrmaster)": "cyrus", "(imapd)": "cyrus", "(lmtpd)": "cyrus",
		"(sync_client)": "cyrus", "(sync_server)": "cyrus"}
	used := map[string]time.Duration{}
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		stat, _ := os.ReadFile(file) // the process may have exited
		if fields := strings.Fields(string(stat)); len(fields) > 16 && programs[fields[1]] != "" {
			for _, field := range fields[13:17] {
				ticks, _ := strconv.Atoi(field) // proc(5): in 1/100 s
				used[programs[fields[1]]] += time.Duration(ticks) * 10 * time.Millisecond
			}
		}
	}
	return used
}

// withCrowd starts a protected pair with automatic failover. Each user has the folders, and an inbox with a message from yesterday.
func withCrowd(t testing.TB, count int, folders []string, test func(*site, []*probedUser)) {
	count, err := strconv.Atoi(cmp.Or(os.Getenv("MURDER_FAILOVER_USERS"), strconv.Itoa(count)))
	if err != nil {
		t.Fatalf("MURDER_FAILOVER_USERS: %v", err)
	}
	var users []*probedUser
	for i := range count {
		users = append(users, &probedUser{name: fmt.Sprintf("u%06d", i), received: []string{firstMessage}})
	}

	bin := programs(t)
	defer reserveHosts(t)()
	withSite(bin, config{"hosts": "agents", "replicas": "1"}, func(s *site) {
		s.commandLimit = finalLimit
		backend, replica := s.server("be1"), s.server("be3")
		s.restartWith("c1", "mupdate", "allow_plaintext = true") // for activate
		s.awaitReplica(backend)

		var filling errgroup.Group
		created := time.Now()
		for _, n := range []*server{backend, replica} {
			n.endSync()
			filling.Go(func() error { return s.fill(n, users, folders, created) })
		}
		must(filling.Wait())
		s.note("the servers have the users")
		for part := range slices.Chunk(users, count/32+1) {
			filling.Go(func() error { return s.activate(backend, part, folders) })
		}
		must(filling.Wait())
		s.note("the map has the users")
		for _, n := range []*server{replica, backend} {
			n.removeSyncLog()
			s.usePrintedServices(n)
		}

		// An automatic failover is refused until a marker has passed the relay.
		for _, setting := range [][]string{{"sync", backend.Server, "prefer"}, {"auto", backend.Server, "--after", crowdWait.String()}} {
			s.mustOperate(append([]string{"backend", "replica"}, setting...)...)
			if !await(crowdLimit, func() bool { return s.pairOf(backend).Protected }) {
				fail(stopped, "the pair does not become protected")
			}
		}
		s.operate("backend", "check", backend.Server) // its marker proves that the replica has these users, and not earlier ones
		test(s, users)
	}).report(t)
}

const firstMessage = "welcome"

// fill creates users as replication would, which is many times faster than CREATE and LMTP.
func (s *site) fill(n *server, users []*probedUser, folders []string, created time.Time) error {
	c, err := s.login(n.addr(cyrus.IMAPPort), "cyrus")
	if err != nil {
		return err
	}
	defer c.Close()

	text := mailuser.Message(firstMessage, 1000)
	guid := sha1.Sum([]byte(text))
	if _, err := c.OK("SYNCAPPLY MESSAGE (%%{default %x %d}\r\n%s)", guid, len(text), text); err != nil {
		return err
	}
	arrived := created.Add(-24 * time.Hour).Unix() // a restart is followed by a check of all newer files
	message := fmt.Sprintf("%%(UID 1 MODSEQ 2 GUID %x SIZE %d FLAGS () LAST_UPDATED %d INTERNALDATE %[3]d)", guid, len(text), arrived)

	const create = "t SYNCAPPLY LOCAL_MAILBOX %%(UNIQUEID %.12x MBOXNAME %s PARTITION default ACL \"%s\" OPTIONS P " +
		"LAST_UID %d HIGHESTMODSEQ 2 CREATEDMODSEQ 1 FOLDERMODSEQ 1 RECENTUID 0 RECENTTIME 0 POP3_LAST_LOGIN 0 RECORD (%s) " +
		"UIDVALIDITY %d LAST_APPENDDATE %d)\r\n"
	for batch := range slices.Chunk(users, 20) {
		var commands []string
		for _, user := range batch {
			lastUID, records := 1, message
			for _, name := range user.mailboxes(folders) {
				commands = append(commands, fmt.Sprintf(create, sha1.Sum([]byte(name)), name, user.acl(), lastUID, records, created.Unix(), arrived))
				lastUID, records = 0, ""
			}
		}

		if err := c.Raw(strings.Join(commands, "")); err != nil {
			return err
		}
		for range commands {
			if reply, err := c.Answer("t"); err != nil || reply.Status != "OK" {
				return cmp.Or(err, errors.New(reply.Text))
			}
		}
	}
	return nil
}

// activate adds users to the map. ctl_mboxlist would wait for each commit in turn.
func (s *site) activate(n *server, users []*probedUser, folders []string) error {
	c, err := mupdateline.Login(s.cluster.Addr("c1", "mupdate"), "cyrus", password)
	if err != nil {
		return err
	}
	defer c.Close()

	for _, user := range users {
		for _, name := range user.mailboxes(folders) {
			if _, err := c.Do("ACTIVATE", name, n.Server+"!default", user.acl()); err != nil {
				return err
			}
		}
	}
	return nil
}

func (u *probedUser) acl() string { return u.name + "\tlrswipkxtecdan\t" }

// mailboxes begins with the inbox.
func (u *probedUser) mailboxes(folders []string) []string {
	names := []string{"user." + u.name}
	for _, folder := range folders {
		names = append(names, names[0]+"."+folder)
	}
	return names
}

// cutPower powers be1 off, and returns when it began to drop packets.
func (s *site) cutPower() time.Time {
	s.note("be1 loses power")
	s.network.PowerOff("be1")
	cut := time.Now()
	s.inject(poweredOff.of("be1"))
	return cut
}

func (s *site) awaitAgent(n *server) {
	if !await(resumeLimit, func() bool { return strings.Contains(s.real().onHost(n.Name, "ss", "-ltn"), ":3905 ") }) {
		fail(stopped, "the agent of "+n.Name+" does not start")
	}
}

// timeRoundTrip allows no temporary failure.
func (s *site) timeRoundTrip(user *probedUser) time.Duration {
	began := time.Now()
	if err := s.roundTrip(user); errors.Is(err, errBounce) {
		fail(bounced, err.Error())
	} else if err != nil {
		fail(stopped, user.name+": "+err.Error())
	}
	return time.Since(began)
}
