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
	// returnPause slows each user's 25 writers down during the return. At full speed they hold the user's lock all the time, and
	// on two CPUs the return takes ten minutes. TestLanes has a user who outruns replication.
	returnPause = 2 * time.Second
)

// drill is a site whose operator follows docs/runbooks/data-centre.md.
type drill struct {
	*site
	book         runbook
	ledger       *ledger
	north, south []*writer // by the zone of their frontend
	users        []*probedUser
}

// A zone vanishes under load with the leader, a frontend and both active backends, one of which loses its disks. After the
// failover, and again after the zone's return, every user works and has all acknowledged mail and changes.
func TestDurableZoneLoss(t *testing.T) {
	bin := programs(t)
	defer reserveHosts(t)()

	withSite(bin, config{"hosts": "agents", "replicas": "2"}, func(s *site) {
		d := drill{site: s, book: s.openRunbook("data-centre.md"), ledger: newLedger(), users: s.prepareDrill()}
		d.north, d.south = s.writersOf(d.ledger, "ann", "cat"), s.writersOf(d.ledger, "bob", "dan")
		// The dead frontend leaves the verdict unknown, so a user who is just being created would stay missing for an operator.
		createsUsers := func(w *writer) bool { return w.verb == "user" || w.verb == "murderctl" }
		d.north, d.south = slices.DeleteFunc(d.north, createsUsers), slices.DeleteFunc(d.south, createsUsers)
		s.protect("prefer", s.servers[:2]...)

		d.loseNorth(t)
		t.Logf("Cyrus %s, after the failover: %s", s.servers[0].node().Release(), d.checkMail())

		d.returnNorth()
		t.Logf("after the return: %s", d.checkMail())
		d.checkPairs()
		d.book.checkComplete()
	}).report(t)
}

func (d drill) loseNorth(t *testing.T) {
	const heading = "A zone is lost"

	atNorth, atSouth := d.startTraffic("f1", d.north), d.startTraffic("f2", d.south)
	defer atNorth.abort()
	defer atSouth.abort()
	for range 3 {
		atNorth.awaitProgress()
		atSouth.awaitProgress()
	}

	d.makeLeader("c1")
	d.awaitProtected(d.servers[:2]...)
	lost := time.Now()
	d.powerOffZone("north")
	d.server("be1").erase()
	atNorth.abort()
	if !await(resumeLimit, func() bool { return d.leader() == "c2" }) {
		fail(stopped, "c2 does not become the leader")
	}
	t.Logf("c2 was the leader %.1f s after the loss", time.Since(lost).Seconds())

	d.book.await(heading, " is down, ", 2)
	d.book.await(heading, ": fails over to ", 2)
	commanded := time.Now()
	d.book.run(heading)
	returned := time.Since(commanded)
	d.awaitUsers(d.users)
	t.Logf("the failover took %.1f s; all %d users were back %.1f s after it began",
		returned.Seconds(), len(d.users), time.Since(commanded).Seconds())

	d.book.await(heading, "fenced", 2)
	atSouth.awaitProgress()
	atSouth.finish()
}

func (d drill) returnNorth() {
	const rejoin, switchBack = "When the zone is back", "Move the users back"
	const protected = "  protected (prefer)" // a whole column, unlike in "not protected"

	meanwhile := d.startPaced("f2", d.south, returnPause)
	defer meanwhile.abort()
	d.repairHosts()
	for _, n := range d.serversAmong(zones["north"]) {
		d.boot(n)
	}

	d.book.run(rejoin)
	d.book.run(rejoin)
	d.book.await(rejoin, protected, 2)
	d.book.run(rejoin) // f1 was lost too, and could not confirm that the pairs were protected

	meanwhile.finish()
	atNorth, atSouth := d.startPaced("f1", d.north, returnPause), d.startPaced("f2", d.south, returnPause)
	defer atNorth.abort()
	defer atSouth.abort()
	atNorth.awaitProgress()

	d.book.await(switchBack, "murderctl backend switch-over", 2)
	d.book.run(switchBack)
	d.book.await(switchBack, protected, 2)
	for _, tr := range []*traffic{atNorth, atSouth} {
		tr.awaitProgress()
		tr.finish()
	}
	d.book.await(switchBack, "No problems found", 1) // the leader's last tests of replication may have run under the writers' load
}

// checkMail reads every acknowledged message through a frontend.
func (d drill) checkMail() audit {
	d.awaitUsers(d.users)
	if f := d.unseen(); f.kind != "" { // the mail from before the load
		fail(f.kind, f.detail)
	}
	return d.resumeAndCheck(d.ledger, slices.Concat(d.north, d.south))
}

// checkPairs fails unless all mailboxes are in north, and their replicas in south have the writers' mail too.
func (d drill) checkPairs() {
	for name, r := range d.records() {
		if r.state != "active" || !slices.Contains(d.servers[:2], d.server(r.server)) {
			fail(unhealthy, fmt.Sprintf("%s is %s on %s", name, r.state, r.server))
		}
	}

	d.awaitProtected(d.servers[:2]...)
	replicas := map[string]*server{}
	for _, user := range userNames {
		replicas[user] = d.server(d.pairOf(d.home(user)).Replica)
	}
	d.checkLedger(d.ledger, d.objects.all, replicas)
}

// prepareDrill sets the site up as docs/guides/zones.md says, and returns its users.
func (s *site) prepareDrill() (users []*probedUser) {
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
	for _, name := range userNames {
		users = append(users, &probedUser{name: name})
	}
	s.awaitUsers(users)

	var inboxes []string
	for i := range idleUsers {
		users = append(users, &probedUser{name: fmt.Sprint("u", i)})
		inboxes = append(inboxes, fmt.Sprintf("user.u%d %s!default", i, s.servers[i%2].Server))
	}
	s.mustCreate(inboxes...)
	return users
}

func (s *site) serversAmong(hosts []string) []*server {
	return slices.DeleteFunc(slices.Clone(s.servers), func(n *server) bool { return !slices.Contains(hosts, n.Name) })
}

// restartWith adds a line to a section of a node's configuration.
func (s *site) restartWith(id, section, line string) {
	file, header := s.real().cluster.Env(strings.ToUpper(id)+"_CONFIG"), "["+section+"]\n"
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

// powerOffZone drops the packets of all its hosts at the same moment.
func (s *site) powerOffZone(zone string) {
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
	}
}

// probedUser has the messages of roundTrip that were acknowledged.
type probedUser struct {
	name     string
	received []string
}

// awaitUsers returns when each user has received a new message, and has read it and the earlier ones.
func (s *site) awaitUsers(users []*probedUser) {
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
					failures <- fmt.Errorf("%s: %w", user.name, err)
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

func (s *site) roundTrip(user *probedUser) error {
	lmtp, err := lmtpline.Dial(s.frontend("lmtp"))
	if err != nil {
		return err
	}
	defer lmtp.Close()

	id := fmt.Sprint("probe", time.Now().UnixNano())
	replies, err := lmtp.Deliver(mailuser.Message(id, 1000), user.name)
	switch {
	case err != nil:
		return err
	case replies[0].Code >= 500:
		return fmt.Errorf("%w: %s", errBounce, replies[0])
	case replies[0].Code != 250:
		return fmt.Errorf("deferred: %s", replies[0])
	}
	user.received = append(user.received, id)

	imap, err := s.account(user.name).Login(s.frontend("imap"))
	if err != nil {
		return err
	}
	defer imap.Close()

	if _, err := imap.OK("SELECT INBOX"); err != nil {
		return err
	}
	reply, err := imap.OK("FETCH 1:* ENVELOPE")
	if err != nil {
		return err
	}

	inbox := strings.Join(reply.Lines, "\n")
	for _, id := range user.received {
		if !strings.Contains(inbox, id) {
			return fmt.Errorf("the inbox lacks %s", id)
		}
	}
	return nil
}
