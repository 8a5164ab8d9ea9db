//go:build cyrus

package moves

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// modeSite is a pair with synchronous replication, and the user kim.
type modeSite struct{ *relaySite }

func startModeSite(t *testing.T, coordinators int, mode string, conf ...string) modeSite {
	t.Helper()
	requireBarriers(t)
	s := modeSite{startRelaySite(t, harness.Options{Coordinators: coordinators, Frontends: 1},
		cyrus.Options{NoPush: true, Users: []string{"kim", "lee", "max"}, Conf: map[string][]string{"": conf}})}
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, mode)
	s.wantProtected(t, "first")
	return s
}

func (s modeSite) awaitSync(t testing.TB, n *cyrus.Node, want string) {
	t.Helper()
	pairAwait(t, n.Name+" is "+want, func() error {
		list, _ := pairGet(t, s.pairSite, failover.ListPairs)
		return pairCheck(slices.ContainsFunc(list, func(st pairstatus.Status) bool {
			return st.Backend == n.Server && strings.HasPrefix(st.DescribeSync(), want)
		}), list)
	})
}

// wantProtected waits until be1 is reported as protected, and checks that with a message.
func (s modeSite) wantProtected(t *testing.T, id string) {
	t.Helper()
	s.awaitSync(t, s.be1, "protected")
	pairAwait(t, "the frontend reaches be1", func() error {
		reply, err := pairDeliver(s.Addr("f1", "lmtp"), "kim", id)
		return pairCheck(err == nil && reply.Code == 250, reply)
	})
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, id)
}

func (s modeSite) writes(t *testing.T, result string) float64 {
	t.Helper()
	return s.sum(t, fmt.Sprintf("murder_sync_writes_total{backend=%q,result=%q}", s.be1.Server, result), "f1")
}

// wantUnconfirmed delivers a message that be1 stores, and that must be deferred all the same.
func (s modeSite) wantUnconfirmed(t *testing.T, recipient, id string) {
	t.Helper()
	before := s.writes(t, "unconfirmed")
	pairAwait(t, "be1 stores "+id, func() error {
		s.deliver(t, recipient, id, 451)
		return pairCheck(s.writes(t, "unconfirmed") > before, "it was deferred earlier")
	})
}

func TestSyncWithoutReplicaOrQuorum(t *testing.T) {
	t.Parallel()
	for mode, want := range map[string]struct {
		code, laterCopies int
		state, doctor     string
	}{
		"prefer":  {250, 1, "not protected", "no working replica"},
		"require": {451, 0, "deferring mail", "murderctl backend replica sync be1.rig.test prefer"},
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s := startModeSite(t, 3, mode)
			wantOutage := func(id string) {
				t.Helper()
				s.deliver(t, "kim", id, want.code)
				if s.sum(t, `murder_sync_suspended{backend="be1.rig.test"}`, "f1") != 1 {
					t.Errorf("%s: the frontend would wait again", id)
				}
				s.deliver(t, "kim", id+".later", want.code)
				s.wantCopies(t, s.be1, "kim", "INBOX", want.laterCopies, id+".later")
			}

			noError(t, s.be2.Pause())
			wantOutage("hung")
			s.awaitSync(t, s.be1, want.state)
			s.wantDoctor(t, want.doctor)
			noError(t, s.be2.Resume())
			s.wantProtected(t, "resumed")

			noError(t, s.Kill("c2"))
			noError(t, s.Kill("c3"))
			s.awaitPort(t, s.Addr("c1", "csync"), false)
			wantOutage("leaderless")
			noError(t, s.StartAll([]string{"c2", "c3"}))
			s.wantProtected(t, "elected")
		})
	}
}

func TestSyncAfterAFailedUpload(t *testing.T) {
	t.Parallel()
	for mailbox, recipient := range map[string]string{"user.kim.extra": "kim+extra", "notices": "+notices"} {
		t.Run(mailbox, func(t *testing.T) {
			t.Parallel()
			s := startModeSite(t, 1, "require")
			s.addPartition(t, s.be1, s.cyrusConf)
			s.wantProtected(t, "restarted")

			// Without sync_client the changes share a log file, in which a user's success hides a shared mailbox's failure.
			s.addPartition(t, s.be1, "")
			for i := range 20 {
				s.as(t, s.be1, "cyrus", fmt.Sprint("CREATE user.n", i))
			}
			s.as(t, s.be1, "cyrus", "CREATE "+mailbox+" extra", "SETACL "+mailbox+" anyone lrp")
			stop := make(chan func(), 1)
			go func() {
				_, _ = s.be1.WaitLog(t.Context(), "<refused@")
				stop <- s.be1.Daemon("sync_client", "-R", "-L")
			}()
			t.Cleanup(func() { (<-stop)() })
			s.wantUnconfirmed(t, recipient, "refused")
			s.wantDoctor(t, fmt.Sprintf(`be2.rig.test refuses mailbox \"%s\"`, mailbox), "is deferred")
			s.deliver(t, recipient, "refused", 451)

			s.addPartition(t, s.be2, s.cyrusConf)
			s.wantProtected(t, "repaired")
			s.wantCopies(t, s.be2, "cyrus", mailbox, 1, "refused")
		})
	}
}

// imapd then sends each barrier itself, whatever waits in the log.
func TestSyncWithRightnowChannel(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require", synchronous)
	noError(t, s.be1.Extend(s.imapdConf, ""))
	noError(t, s.be1.Restart())
	s.wantUnconfirmed(t, "kim", "stopped")

	noError(t, s.be1.Extend(s.imapdConf, s.cyrusConf))
	noError(t, s.be1.Restart())
	s.wantProtected(t, "started")
}

func TestSyncRequireRefusesTheCache(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require")
	noError(t, s.be1.Extend(s.imapdConf+"sync_cache_db_path: "+s.be1.Dir()+"/conf/sync_cache.db\n", s.cyrusConf))
	noError(t, s.be1.Restart())
	for _, rights := range []string{"l", "lr"} { // the second update uses the cache
		s.as(t, s.be1, "cyrus", "SETACL user.kim cyrus "+rights)
		s.awaitReplicated(t)
	}

	const advice = "remove sync_cache_db_path"
	s.awaitSync(t, s.be1, "deferring mail (require)")
	s.wantDoctor(t, advice)
	s.deliver(t, "kim", "deferred", 451)

	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")
	s.refused(t, advice, "backend", "replica", "sync", s.be1.Server, "require")
}

func TestSyncWhenTheRelayDies(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 3, "require")
	relay := s.Coordinators()[slices.IndexFunc(s.Coordinators(), func(id string) bool {
		return s.sum(t, `murder_replication_connections{backend="be1.rig.test"}`, id) > 0
	})]
	s.at = "f1"

	noError(t, s.be2.Pause())
	killed := make(chan error, 1)
	go func() {
		_, _ = s.be1.WaitLog(t.Context(), "interrupted")
		killed <- s.Kill(relay)
	}()
	s.wantUnconfirmed(t, "kim", "interrupted")
	noError(t, <-killed)

	noError(t, s.be2.Resume())
	s.wantProtected(t, "elsewhere")
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "interrupted")
}

func TestSyncFollowsThePair(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "Require")
	s.refused(t, "use off, prefer or require", "backend", "replica", "sync", s.be1.Server, "on")

	s.ctl(t, "backend", "switch-over", s.be1.Server, "--now", "--yes")
	s.be1, s.be2 = s.be2, s.be1
	s.wantProtected(t, "switched")

	s.be1.Kill()
	relax := "backend replica sync " + s.be2.Server + " prefer"
	s.refused(t, relax, "backend", "fail-over", s.be1.Server, "--is-off")
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.be1, s.be2 = s.be2, s.be1
	s.awaitSync(t, s.be1, "deferring mail (require)")
	s.wantDoctor(t, relax)
	s.deliver(t, "kim", "alone", 451)
	s.wantCopies(t, s.be1, "kim", "INBOX", 0, "alone")

	s.ctl(t, strings.Fields(relax)...)
	pairAwait(t, "mail is accepted", func() error {
		reply, err := pairDeliver(s.Addr("f1", "lmtp"), "kim", "alone")
		return pairCheck(err == nil && reply.Code == 250, reply)
	})
	s.refused(t, "with a replica", "backend", "replica", "sync", s.be1.Server, "require")

	noError(t, s.be2.Start())
	s.ctl(t, "backend", "return", s.be2.Server, "--rejoin", "--yes")
	s.wantProtected(t, "rejoined")
}
