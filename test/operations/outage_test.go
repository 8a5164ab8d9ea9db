//go:build cyrus

package operations

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/mailuser"
)

// outage is a fault of one coordinator, while be1 replicates to be3.
type outage struct {
	name  string
	fault step // without the host
}

var (
	poweredOff = outage{"off", step{"power-off"}}
	frozen     = outage{"hung", step{"freeze"}}
	cutOff     = outage{"cut", step{"cut", "nodes"}}

	// outages are by the value of the option hosts.
	outages = map[string][]outage{
		"separate": {poweredOff, frozen, cutOff},
		"agents":   {poweredOff, frozen, cutOff, {"cut-from-backend", step{"cut", "be1"}}, {"cut-from-replica", step{"cut", "be3"}}},
	}
)

func (o outage) of(host string) step { return slices.Insert(slices.Clone(o.fault), 1, host) }

const (
	// minOutage outlasts a relay's lease and an election. A coordinator that is cut off keeps working at first.
	minOutage  = 6 * time.Second
	probePause = 200 * time.Millisecond
)

// pauses are the longest waits during an outage.
type pauses struct {
	delivery    time.Duration // until a message is acknowledged, with retries
	replication time.Duration // from then until the replica has it
	folder      time.Duration // for a login and a CREATE, with retries
	report      time.Duration // until doctor says that replication has stopped, if it does stop
}

func (p pauses) String() string {
	return fmt.Sprintf("delivery %.1f s, replication %.1f s, folder change %.1f s, report %.1f s",
		p.delivery.Seconds(), p.replication.Seconds(), p.folder.Seconds(), p.report.Seconds())
}

// The leader hangs while it relays, and stays so while the backend loses its disk and fails over.
func TestHungCoordinatorLosesNoMail(t *testing.T) {
	underLoad(t, "agents", func(s *site) {
		victim := s.relayInUse()
		s.makeLeader(victim)
		s.inject(frozen.of(victim))
		s.awaitReplica(s.server("be1"))
	})
}

// Each coordinator in turn has each fault.
func TestOutages(t *testing.T) {
	for _, hosts := range []string{"agents", "separate"} {
		for _, o := range outages[hosts] {
			t.Run(hosts+"/"+o.name, func(t *testing.T) {
				t.Parallel()
				underLoad(t, hosts, func(s *site) { s.eachCoordinator(t, o) })
			})
		}
	}
}

// withPair runs a test on separate hosts. Cyrus's master runs sync_client there, so that its limits on restarts apply.
func withPair(t testing.TB, hosts string, test func(*site)) {
	bin := programs(t)
	defer reserveHosts(t)()

	o := withSite(bin, config{"hosts": hosts, "replicas": "1"}, func(s *site) {
		s.commandLimit = finalLimit
		s.usePrintedServices(s.server("be3"))
		s.usePrintedServices(s.server("be1"))
		s.awaitReplica(s.server("be1"))
		test(s)
	})
	o.report(t)
}

// underLoad runs faults under LMTP and IMAP load. Then be1 loses its disk, and its replica must have all acknowledged mail.
func underLoad(t testing.TB, hosts string, faults func(*site)) {
	withPair(t, hosts, func(s *site) {
		backend, replica := s.server("be1"), s.server("be3")
		// The load has its own ledger, and a partition that onDisk does not read.
		s.mustCreate("user.dan " + backend.Server + "!second")
		load := s.account("dan").Start(t, mailuser.Traffic{IMAP: s.cluster.Addr("f2", "imap"), LMTP: s.cluster.Addr("f2", "lmtp"), Mailbox: "INBOX"})
		load.Await(t)

		faults(s)

		load.Await(t)
		load.Stop()
		if !s.catchUp(backend, resumeLimit) {
			fail(stopped, "replication does not catch up")
		}

		s.inject(poweredOff.of(backend.Name))
		backend.erase() // not loseDisk, which excuses mail that the replica lacks
		s.mustFailOver(backend)

		counts, err := load.Count(replica.addr(cyrus.IMAPPort))
		must(err)
		if harm := slices.Concat(counts.Lost, counts.Bounced, counts.Gone); len(harm) > 0 {
			fail(destroyed, fmt.Sprintf("%d faults: %.1000s", len(harm), strings.Join(harm, "\n")))
		}
		s.checkDisks()
		var last failure
		if !await(resumeLimit, func() bool { last = s.unseen(); return last.kind == "" }) {
			fail(last.kind, last.detail)
		}
		t.Logf("%d messages acknowledged, %d deferred, none lost or bounced", counts.Acknowledged, counts.Deferred)
	})
}

func (s *site) mustCreate(arguments ...string) {
	s.with(s.frontend("imap"), "cyrus", func(c session) {
		for _, argument := range arguments {
			if !c.change("CREATE " + argument) {
				fail(brokenTest, "cannot create "+argument)
			}
		}
	})
}

// mustFailOver repeats the command, which is refused during an election.
func (s *site) mustFailOver(n *server) {
	if !await(resumeLimit, func() bool { return s.operate("backend", "fail-over", n.Server, "--is-off", "--yes") }) {
		var history string
		for name, r := range s.records() {
			if r.server == n.Server {
				events, _, _ := s.murderctl("mailbox", "history", name)
				history += "\n" + events
			}
		}
		fail(stopped, fmt.Sprintf("%s does not fail over%.5000s", n.Name, history))
	}
}

// eachCoordinator gives the fault to one coordinator after the other, preferring the one that relays. The first and the last
// lead at that time, and the second does not.
func (s *site) eachCoordinator(t testing.TB, o outage) (all []pauses) {
	left := slices.Clone(coordinators)
	for turn := range coordinators {
		relay := s.relayInUse()
		next := max(slices.Index(left, relay), 0)
		victim := left[next]
		left = slices.Delete(left, next, next+1)
		leader := victim
		if turn == 1 {
			leader = left[0]
		}
		s.makeLeader(leader)

		relay = s.relayInUse()
		what := fmt.Sprintf("%s (%s relays, %s leads)", o.of(victim), relay, leader)
		s.note(what)
		s.inject(o.of(victim))
		var p pauses
		if o.name == frozen.name && !s.config.hasAgents() && (victim == relay || victim == coordinators[0]) {
			p.report = s.awaitTrueReport()
		} else {
			p = s.probe()
		}
		t.Logf("%s: %s", what, p)
		all = append(all, p)

		s.repairHosts()
		s.awaitReplica(s.server("be1"))
	}
	return all
}

func (s *site) makeLeader(id string) {
	ctx, cancel := context.WithTimeout(context.Background(), finalLimit)
	defer cancel()
	must(s.real().cluster.AwaitWhole(ctx))
	if !await(finalLimit, func() bool { return s.leader() == id || s.operate("cluster", "transfer", id) }) {
		fail(brokenTest, id+" does not become the leader")
	}
	must(s.real().cluster.AwaitWhole(ctx))
}

// tcpInfo matches a connection in the output of ss: the last byte of the peer's address, the bytes received, and the idle time.
var tcpInfo = regexp.MustCompile(`\.(\d):\d+\s+[^\n]* bytes_received:(\d+)(?:[^\n]* lastrcv:(\d+))?`)

// relayInUse returns the coordinator that sends mail to be3. It asks the kernel, so as not to depend on the product's reports.
func (s *site) relayInUse() (id string) {
	const loginBytes, maxIdleMillis = 4000, 2500 // probes only log in, and markers are two seconds apart

	found := await(resumeLimit, func() bool {
		least := maxIdleMillis
		connections := s.real().onHost("be3", "ss", "-Htin", "state", "established", fmt.Sprint("sport = :", cyrus.SyncPort))
		for _, match := range tcpInfo.FindAllStringSubmatch(connections, -1) {
			received, _ := strconv.Atoi(match[2])
			idle, _ := strconv.Atoi(match[3]) // ss omits 0
			if received > loginBytes && idle < least {
				id, least = "c"+match[1], idle
			}
		}
		return id != ""
	})
	if !found {
		fail(stopped, "no coordinator relays")
	}
	return id
}

// probe delivers mail and creates folders for minOutage. It fails unless each succeeds, and the mail reaches the replica.
func (s *site) probe() (p pauses) {
	end := time.Now().Add(minOutage)
	created := true
	var folders sync.WaitGroup
	folders.Go(func() {
		for ; created && time.Now().Before(end); time.Sleep(probePause) {
			began := time.Now()
			created = await(resumeLimit, s.createFolder)
			p.folder = max(p.folder, time.Since(began))
		}
	})

	for ; time.Now().Before(end); time.Sleep(probePause) {
		began := time.Now()
		m := s.deliverAtLast(s.people["ann"])
		acknowledged := time.Now()
		s.awaitCopy(m, s.server("be3"))
		p.delivery, p.replication = max(p.delivery, acknowledged.Sub(began)), max(p.replication, time.Since(acknowledged))
	}

	folders.Wait()
	if !created {
		fail(stopped, "bob cannot create a folder")
	}
	return p
}

func (s *site) createFolder() (created bool) {
	s.as(s.people["bob"], func(c session) {
		_, created = c.try(fmt.Sprint("CREATE INBOX.f", time.Now().UnixNano()))
	})
	return created
}

// awaitTrueReport waits until a new message is replicated, or doctor says that replication has stopped, and returns the time
// for the latter. Until then doctor must not deny that mail is affected.
func (s *site) awaitTrueReport() (took time.Duration) {
	began := time.Now()
	m := s.deliverAtLast(s.people["ann"])

	known := await(resumeLimit, func() bool {
		findings, _ := query[[]admin.Finding](s, "doctor") // it can fail during the election
		if s.server("be3").onDisk()[m.id] {
			return true
		}
		for _, f := range findings {
			if strings.Contains(f.Impact, "Mail is not affected") && s.faults[f.Subject] != nil {
				fail(stopped, fmt.Sprintf("replication has stopped, but doctor says: %+v", f))
			}
			if f.Level == admin.LevelProblem && f.Subject == s.server("be1").Server && strings.Contains(f.Detail, "has stopped") {
				s.note("doctor: " + f.Detail)
				took = time.Since(began)
			}
		}
		return took > 0
	})
	if !known {
		fail(stopped, "replication has stopped, and doctor does not say so")
	}
	return took
}
