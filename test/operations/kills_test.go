//go:build cyrus

package operations

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/seed"
)

// Whenever a backend dies under load, its replica has every acknowledged message. Each mode gets half of the kills.
func TestDurableKills(t *testing.T) {
	kills, err := strconv.Atoi(cmp.Or(os.Getenv("MURDER_KILLS"), "50"))
	if err != nil {
		t.Fatalf("MURDER_KILLS: %v", err)
	}
	bin, each := programs(t), (kills+1)/2

	for _, mode := range []string{"prefer", "require"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			rnd := seed.From(seed.Take(t))
			withSite(bin, config{"replicas": "2"}, func(s *site) {
				t.Logf("Cyrus %s, %s, %d kills: %s", s.servers[0].node().Release(), mode, each, s.killRepeatedly(mode, each, rnd))
			}).report(t)
		})
	}
}

// killRepeatedly kills be1 and be2 in turn, and reads the replica before the backend runs again. That shows what the loss of
// its disk would cost, without a new copy in each round. The last round does erase the disk, and fails over.
func (s *site) killRepeatedly(mode string, kills int, rnd *rand.Rand) audit {
	s.commandLimit = finalLimit
	users, backends, replicas := []string{"ann", "cat"}, s.servers[:2], s.servers[2:]
	l := newLedger()
	writers := s.writersOf(l, users[0], users[1])
	s.protect(mode, backends...)

	var victim *server
	for round := range kills {
		if victim != nil {
			s.boot(victim)
			s.awaitProtected(backends...)
		}

		dead, alive := round%2, 1-round%2
		victim = backends[dead]
		patience := 300 * time.Millisecond
		if (kills-round)%5 == 1 { // not in each round, because a frontend takes ten seconds to give up
			patience = resumeLimit
		}
		s.killUnderLoad(victim, writers, patience, rnd)
		a := s.checkLedger(l, map[string]string{
			users[dead]:  replicas[dead].addr(cyrus.IMAPPort),
			users[alive]: backends[alive].addr(cyrus.IMAPPort),
		})
		s.note(fmt.Sprintf("after kill %d: %s", round+1, a))
	}

	victim.erase()
	s.mustFailOver(victim)
	s.doctor() // with require, it says how to accept mail without a replica
	return s.resumeAndCheck(l, writers)
}

// killUnderLoad returns when each interrupted write has its reply, or its client has lost patience.
func (s *site) killUnderLoad(n *server, writers []*writer, patience time.Duration, rnd *rand.Rand) {
	s.note("the writers start")
	tr := s.startTraffic("f1", writers)
	defer tr.abort()
	tr.awaitProgress()

	if rnd.IntN(3) == 0 { // the new sync_client begins with a half-done log
		s.note("the replication connection is reset")
		n.endSync()
		n.startSync()
	}
	time.Sleep(time.Duration(rnd.IntN(500)) * time.Millisecond)

	s.note("kill " + n.Name)
	n.endSync() // not s.kill, which lets the replica catch up
	n.Kill()

	defer time.AfterFunc(patience, tr.disconnect).Stop()
	tr.finish()
}

// resumeAndCheck has each writer succeed after a failover, which resends the deferred messages. It then reads at a frontend.
func (s *site) resumeAndCheck(l *ledger, writers []*writer) audit {
	tr := s.startTraffic(s.working(frontends), writers)
	defer tr.abort()
	tr.awaitProgress()
	tr.finish()

	addrs := map[string]string{}
	for _, w := range writers {
		addrs[w.user] = s.frontend("imap")
	}
	return s.checkLedger(l, addrs)
}
