//go:build cyrus

package operations

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/seed"
)

// Whenever a backend dies under load, its replica has every acknowledged message and change, and no message is stored twice.
// Each mode gets half of the kills.
func TestDurableKills(t *testing.T) {
	kills, err := strconv.Atoi(cmp.Or(os.Getenv("MURDER_KILLS"), "50"))
	if err != nil {
		t.Fatalf("MURDER_KILLS: %v", err)
	}
	bin, each := programs(t), (kills+1)/2

	for _, mode := range []string{"prefer", "require"} {
		t.Run(mode, func(t *testing.T) { // not in parallel, because the writers of one site take all CPU time
			killUnderAllChanges(t, bin, mode, each, seed.From(seed.Take(t))).report(t)
		})
	}
}

func killUnderAllChanges(t *testing.T, bin, mode string, kills int, rnd *rand.Rand) outcome {
	defer reserveHosts(t)()
	return withSiteOn(&realPlatform{bin: bin, http: cyrus.HasHTTP(), inMemory: true}, config{"hosts": "agents", "replicas": "2"}, func(s *site) {
		t.Logf("Cyrus %s, %s, %d kills: %s", s.servers[0].node().Release(), mode, kills, s.killRepeatedly(mode, kills, rnd))
	})
}

// killRepeatedly kills the two backends in turn, and reads the replica before the backend runs again. That shows what the loss of
// its disk would cost, without a new copy in each round. Every fifth round, and the last, does erase the disk, and fails over.
func (s *site) killRepeatedly(mode string, kills int, rnd *rand.Rand) audit {
	s.commandLimit = finalLimit
	users, backends, replicas := []string{"ann", "cat"}, slices.Clone(s.servers[:2]), slices.Clone(s.servers[2:])
	l := newLedger()
	writers := s.writersOf(l, users[0], users[1])
	s.protect(mode, backends...)

	for round := 1; ; round++ {
		dead, alive := 1-round%2, round%2
		victim, losesDisk, first := backends[dead], (kills-round)%5 == 0, len(s.objects.all)
		patience := 300 * time.Millisecond
		if losesDisk { // not in each round, because a frontend takes ten seconds to give up
			patience = resumeLimit
		}

		s.killWhileProtected(victim, writers, patience, rnd)
		s.note(fmt.Sprint("after kill ", round))
		s.note(s.checkLedger(l, s.objects.all[first:], map[string]*server{users[dead]: replicas[dead], users[alive]: backends[alive]}).String())

		if losesDisk {
			victim.erase()
			s.mustFailOver(victim)
			s.checkLedger(l, s.objects.all, map[string]*server{users[0]: nil, users[1]: nil})
			backends[dead], replicas[dead] = replicas[dead], victim
		}
		if round == kills {
			s.doctor() // with require, it says how to accept mail without a replica
			return s.resumeAndCheck(l, writers)
		}

		s.boot(victim)
		if losesDisk {
			s.rejoin(victim)
		}
		s.forgetInterrupted(backends[dead])
		s.awaitProtected(backends...)
	}
}

// forgetInterrupted is the operator's step after a crash in the rename or deletion of a user. Cyrus commits that before it tells
// the map (mboxlist.c, mboxlist_renamemailbox), so the old name is missing. The ledger shows if more than that is forgotten.
func (s *site) forgetInterrupted(n *server) {
	if _, _, ok := s.murderctl("backend", "reconcile", n.Server); !ok {
		s.operate("backend", "forget", n.Server)
	}
}

// rejoin makes a server that has failed over its successor's replica.
func (s *site) rejoin(n *server) {
	isReplica := func(p pair) bool { return p.State == "active" && p.Replica == n.Server }
	if !await(resumeLimit, func() bool {
		return slices.ContainsFunc(s.pairs(), isReplica) || s.operate("backend", "return", n.Server, "--rejoin")
	}) {
		fail(stopped, n.Name+" does not rejoin")
	}
}

// killWhileProtected repeats a kill that proves nothing: on an overloaded machine, prefer may have stopped waiting for the replica.
func (s *site) killWhileProtected(n *server, writers []*writer, patience time.Duration, rnd *rand.Rand) {
	for range 3 {
		s.killUnderLoad(n, writers, patience, rnd)
		line := s.pairOf(n)
		if line.Sync == "require" || line.Protection.Status == "in" {
			return
		}

		s.note(fmt.Sprintf("the pair was not protected: %+v", line.Protection))
		s.boot(n)
		s.awaitProtected(n)
	}
	fail(stopped, n.Name+" does not stay protected under load")
}

// killUnderLoad returns when each interrupted write has its reply, or its client has lost patience.
func (s *site) killUnderLoad(n *server, writers []*writer, patience time.Duration, rnd *rand.Rand) {
	s.note("the writers start")
	tr := s.startTraffic("f1", writers)
	defer tr.abort()
	tr.awaitProgress()

	switch rnd.IntN(6) {
	case 0, 1: // the new sync_client begins with a half-done log
		s.note("the replication connection is reset")
		n.endSync()
		n.startSync()
	case 2:
		s.note("sync-watch is killed")
		must(n.node().KillSyncWatch())
		must(n.node().StartSyncWatch())
		tr.awaitProgress()
		s.awaitProtected(n) // prefer may have accepted mail without a flush
	}
	time.Sleep(time.Duration(rnd.IntN(500)) * time.Millisecond)

	s.note("kill " + n.Name)
	n.Kill() // not s.kill, which lets the replica catch up
	n.endSync()

	defer time.AfterFunc(patience, tr.disconnect).Stop()
	tr.finish()
}

// resumeAndCheck has each writer succeed after a failover, which resends the deferred messages. It then reads at a frontend.
func (s *site) resumeAndCheck(l *ledger, writers []*writer) audit {
	tr := s.startTraffic(s.working(frontends), writers)
	defer tr.abort()
	tr.awaitProgress()
	tr.finish()

	at := map[string]*server{}
	for _, w := range writers {
		at[w.user] = nil
	}
	return s.checkLedger(l, s.objects.all, at)
}
