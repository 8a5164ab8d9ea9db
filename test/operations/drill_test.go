//go:build cyrus

package operations

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
)

// zones has the hosts of each data centre. The replicas of north's backends are in south.
var zones = map[string][]string{
	"north": {"c1", "f1", "be1", "be2"},
	"south": {"c2", "f2", "be3", "be4"},
}

const (
	tieBreaker = "c3"
	idleUsers  = 36 // in addition to userNames, who write
)

// A zone vanishes under load with its disks, the leader, a frontend and both active backends. After one command, every user
// works again and has all acknowledged mail.
func TestDurableZoneLoss(t *testing.T) {
	bin := programs(t)
	defer reserveHosts(t)()

	withSite(bin, config{"hosts": "agents", "replicas": "2"}, func(s *site) {
		users := s.prepareDrill()
		l := newLedger()
		north, south := s.writersOf(l, "ann", "cat"), s.writersOf(l, "bob", "dan")
		s.protect("prefer", s.servers[:2]...)

		atNorth, atSouth := s.startTraffic("f1", north), s.startTraffic("f2", south)
		defer atNorth.abort()
		defer atSouth.abort()
		for range 3 {
			atNorth.awaitProgress()
			atSouth.awaitProgress()
		}

		s.makeLeader("c1")
		s.awaitProtected(s.servers[:2]...)
		lost := time.Now()
		s.destroyZone("north")
		atNorth.abort()
		if !await(resumeLimit, func() bool { return s.leader() == "c2" }) {
			fail(stopped, "c2 does not become the leader")
		}

		commanded := time.Now()
		if !s.operate("backend", "fail-over", "--zone", "north", "--is-off", "--yes") {
			fail(stopped, "the zone does not fail over")
		}
		returned := time.Since(commanded)
		s.awaitUsers(users)
		t.Logf("the command began %.1f s after the loss and took %.1f s; all %d users were back %.1f s after it began",
			commanded.Sub(lost).Seconds(), returned.Seconds(), len(users), time.Since(commanded).Seconds())

		atSouth.awaitProgress()
		atSouth.finish()
		t.Logf("Cyrus %s: %s", s.servers[0].Release(), s.resumeAndCheck(l, slices.Concat(north, south)))
		if f := s.unseen(); f.kind != "" { // the mail from before the load
			fail(f.kind, f.detail)
		}
	}).report(t)
}

// prepareDrill sets the site up as docs/guides/zones.md says, and returns its users.
func (s *site) prepareDrill() (users []string) {
	s.commandLimit = finalLimit
	for zone, members := range zones {
		for _, host := range members {
			s.restartWith(host, "node", fmt.Sprintf("zone = %q", zone))
		}
	}
	s.restartWith(tieBreaker, "cluster", "tie_breaker = true")
	s.makeLeader("c1")

	for zone, members := range zones {
		for _, n := range s.serversAmong(members) {
			s.mustOperate("backend", "set", n.Server, "--zone", zone)
			s.usePrintedServices(n)
		}
	}

	if !await(finalLimit, func() bool { return s.createUser("dan", s.server("be2")) }) {
		fail(brokenTest, "cannot create dan")
	}
	s.awaitUsers(userNames)
	var inboxes []string
	for i := range idleUsers {
		users = append(users, fmt.Sprint("u", i))
		inboxes = append(inboxes, fmt.Sprintf("user.u%d %s!default", i, s.servers[i%2].Server))
	}
	s.mustCreate(inboxes...)
	return append(users, userNames...)
}

func (s *site) serversAmong(hosts []string) []*server {
	return slices.DeleteFunc(slices.Clone(s.servers), func(n *server) bool { return !slices.Contains(hosts, n.Name) })
}

// restartWith adds a line to a section of a node's configuration.
func (s *site) restartWith(id, section, line string) {
	file, header := s.cluster.Env(strings.ToUpper(id)+"_CONFIG"), "["+section+"]\n"
	text, err := os.ReadFile(file)
	must(err)
	before, after, found := strings.Cut(string(text), header)
	if !found {
		fail(brokenTest, file+" lacks "+header)
	}

	must(os.WriteFile(file, []byte(before+header+line+"\n"+after), 0o600))
	must(s.cluster.Kill(id))
	must(s.cluster.Start(id))
}

// destroyZone drops the packets of all its hosts at the same moment, and erases its mail.
func (s *site) destroyZone(zone string) {
	s.note(zone + " vanishes")
	for _, host := range zones[zone] {
		s.network.PowerOff(host)
	}

	for _, host := range zones[zone] {
		must(s.cluster.Kill(host))
		s.faults[host] = poweredOff.of(host)
	}
	for _, n := range s.serversAmong(zones[zone]) {
		n.Kill()
		must(n.Erase(cyrus.AllData))
	}
}

// awaitUsers returns when each user has received a new message and read it.
func (s *site) awaitUsers(users []string) {
	failures := make(chan error, len(users))
	var clients sync.WaitGroup
	for group := range slices.Chunk(users, 10) {
		clients.Go(func() {
			for _, user := range group {
				var err error
				await(resumeLimit, func() bool {
					err = s.roundTrip(user)
					return err == nil || errors.Is(err, errBounce)
				})
				if err != nil {
					failures <- fmt.Errorf("%s: %w", user, err)
					return
				}
			}
		})
	}
	clients.Wait()
	close(failures)

	if err := <-failures; errors.Is(err, errBounce) {
		fail(bounced, err.Error())
	} else if err != nil {
		fail(stopped, err.Error())
	}
}

var errBounce = errors.New("permanent failure")

func (s *site) roundTrip(user string) error {
	lmtp, err := lmtpline.Dial(s.frontend("lmtp"))
	if err != nil {
		return err
	}
	defer lmtp.Close()

	id := fmt.Sprint("probe", time.Now().UnixNano())
	replies, err := lmtp.Deliver(mailuser.Message(id, 1000), user)
	switch {
	case err != nil:
		return err
	case replies[0].Code >= 500:
		return fmt.Errorf("%w: %s", errBounce, replies[0])
	case replies[0].Code != 250:
		return fmt.Errorf("deferred: %s", replies[0])
	}

	imap, err := s.account(user).Login(s.frontend("imap"))
	if err != nil {
		return err
	}
	defer imap.Close()

	if _, err := imap.OK("SELECT INBOX"); err != nil {
		return err
	}
	reply, err := imap.OK("FETCH 1:* ENVELOPE")
	if err == nil && !strings.Contains(strings.Join(reply.Lines, "\n"), id) {
		return fmt.Errorf("the inbox lacks %s", id)
	}
	return err
}
