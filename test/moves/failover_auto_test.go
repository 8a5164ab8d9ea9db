//go:build cyrus

package moves

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
)

// autoSite has automatic failover for be1. Its fence program only notes the name, and fails while the file "broken" exists.
type autoSite struct {
	*relaySite
	dir string
}

func startAutoSite(t *testing.T, h harness.Options, o cyrus.Options) autoSite {
	dir := t.TempDir()
	program := filepath.Join(dir, "fence")
	noError(t, os.WriteFile(program, fmt.Appendf(nil, "#!/bin/sh\ncd %s; test ! -e broken || { echo no power switch; exit 3; }; echo \"$1\" >>fenced\n", dir), 0o700))
	h.Args = append(h.Args, "--set", fmt.Sprintf("failover.fence_exec=[%q]", program))
	s := autoSite{startRelaySite(t, h, o), dir}
	t.Cleanup(func() {
		if t.Failed() {
			s.logDoctor(t)
		}
	})
	return s
}

// logDoctor shows why a failover was refused, which no log says.
func (s autoSite) logDoctor(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	out, _ := s.Murderctl(ctx, s.at, "doctor") // it exits with 1 if it finds a problem
	t.Logf("doctor:\n%s", out)
}

func (s autoSite) status(t *testing.T, backend *cyrus.Node, what string, wanted func(pairstatus.Status) bool) (found pairstatus.Status) {
	t.Helper()
	pairAwait(t, what, func() error {
		list, err := pairGet(t, s.pairSite, failover.ListPairs)
		for _, found = range list {
			if found.Backend == backend.Server {
				return pairCheck(wanted(found), fmt.Sprintf("%+v, job %+v", found, found.Job))
			}
		}
		return fmt.Errorf("%+v: %w", list, err)
	})
	return found
}

func (s autoSite) awaitReplicaOf(t *testing.T, backend *cyrus.Node) {
	t.Helper()
	now := time.Now()
	s.status(t, backend, "the replica has everything", func(st pairstatus.Status) bool { return st.Lag != nil && st.Lag.Reached.After(now) })
}

// maxAutoLag is the lag in seconds up to which a backend fails over automatically.
const maxAutoLag = 15

// killForFailover kills backends at a lag that allows an automatic failover. On a busy host the markers alone can take longer than
// that, and the lag of a dead backend never shrinks. Such a backend is started and killed again.
func (s autoSite) killForFailover(t *testing.T, backends ...*cyrus.Node) {
	t.Helper()
	for _, n := range backends {
		n.Kill()
	}

	for _, n := range backends {
		pairAwait(t, n.Server+" dies with little lag", func() error {
			st := s.status(t, n, "the leader misses it", func(st pairstatus.Status) bool {
				return st.State != pairstatus.StateActive || st.Lag != nil && st.Lag.BackendError != ""
			})
			if st.State != pairstatus.StateActive || st.Lag.Seconds <= maxAutoLag {
				return nil
			}

			t.Logf("%s died with a lag of %d s, and starts again", n.Server, st.Lag.Seconds)
			noError(t, n.Start())
			s.awaitReplicaOf(t, n)
			n.Kill()
			return fmt.Errorf("its lag was %d s", st.Lag.Seconds)
		})
	}
}

func (s autoSite) wantUntouched(t *testing.T) {
	t.Helper()
	st := s.status(t, s.be1, "be1 is listed", func(pairstatus.Status) bool { return true })
	if fenced, _ := os.ReadFile(filepath.Join(s.dir, "fenced")); st.State != pairstatus.StateActive || st.Job != nil || len(fenced) > 0 {
		t.Fatalf("a failover has begun: %+v, %+v, fenced %q", st, st.Job, fenced)
	}
}

func (s autoSite) awaitDoctor(t *testing.T, text string) {
	t.Helper()
	pairAwait(t, "doctor says "+text, func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "doctor") // it exits with 1 if it finds a problem
		return pairCheck(strings.Contains(string(out), text), string(out))
	})
}

func (s autoSite) awaitDelivery(t *testing.T, user, id string) {
	t.Helper()
	pairAwait(t, "mail for "+user+" arrives", func() error {
		reply, err := pairDeliver(s.Addr("f1", "lmtp"), user, id)
		if err == nil && reply.Code >= 500 {
			t.Fatalf("mail bounces: %v", reply)
		}
		return pairCheck(err == nil && reply.Code == 250, fmt.Sprint(reply, err))
	})
}

// detachReplication runs be1's sync_client apart from Cyrus, so that stop ends it at once. A restart for that could take longer
// than the lag that an automatic failover accepts. At its next start, Cyrus runs sync_client again.
func (s autoSite) detachReplication(t *testing.T) (stop func()) {
	t.Helper()
	noError(t, s.be1.Extend(s.imapdConf, ""))
	s.be1.Kill()
	noError(t, s.be1.Start())
	noError(t, s.be1.Extend(s.imapdConf, s.cyrusConf))
	stop = s.be1.Daemon("sync_client", "-R", "-L")
	t.Cleanup(stop)
	return stop
}

// idle opens a session that changes nothing, and returns when it is in IDLE. In an empty folder it could resume at once.
func (s autoSite) idle(t *testing.T) *imapline.Conn {
	t.Helper()
	c, err := imapline.Login(s.Addr("f1", "imap"), "kim", "labpass")
	noError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	pairAwait(t, "the folder opens", func() error { // the backend has restarted
		_, err := c.OK("EXAMINE INBOX.empty")
		return err
	})
	_, err = c.Send("IDLE")
	noError(t, err)
	for line := ""; !strings.HasPrefix(line, "+"); {
		line, err = c.Line(pairPatience)
		noError(t, err)
	}
	return c
}

// A backend dies with late changes. Nobody intervenes until it is the replica, and the next failover shows that it has everything.
func TestAutomaticFailoverAndRejoin(t *testing.T) {
	t.Parallel()
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1},
		cyrus.Options{Users: []string{"kim", "lee", "max", "ned", "oli", "pam"}, Conf: map[string][]string{"": {"conversations: yes"}}})
	site, stopReplication := returnSite{s.pairSite}, s.detachReplication(t)
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.archive", "CREATE user.kim.old", "CREATE user.kim.junk", "CREATE user.kim.empty",
		"CREATE user.lee", "CREATE user.max", "CREATE user.oli")
	for _, m := range [][2]string{{"kim", "INBOX"}, {"kim", "INBOX.archive"}, {"kim", "INBOX.old"}, {"kim", "INBOX.junk"}, {"lee", "INBOX"}, {"max", "INBOX"}, {"oli", "INBOX"}} {
		site.put(t, s.be1, m[0], m[1], "early."+m[0]+"."+m[1])
	}
	s.refused(t, "serves users", "backend", "test-fence", s.be1.Server, "--yes")
	s.refused(t, "still responds", "backend", "test-fence", s.be2.Server, "--yes")
	noError(t, os.Remove(filepath.Join(s.dir, "fenced")))
	s.awaitReplicated(t)

	stopReplication()
	site.put(t, s.be1, "kim", "INBOX", "late")
	s.as(t, s.be1, "lee", "SELECT INBOX", `STORE 1 +FLAGS \Deleted`, "EXPUNGE")
	idle := s.idle(t)
	s.be1.Kill()
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.awaitDelivery(t, "kim", "after")
	// The replica has all of that folder, but no session can know that.
	if line, err := idle.Line(pairPatience); !strings.HasPrefix(line, "* BYE [UNAVAILABLE] Mailbox server failed") {
		t.Errorf("IDLE after the failover: %q, %v", line, err)
	}
	s.status(t, s.be1, "the return waits", func(st pairstatus.Status) bool { return st.State == pairstatus.StateReturned })
	if fenced, err := os.ReadFile(filepath.Join(s.dir, "fenced")); string(fenced) != s.be1.Server+"\n" {
		t.Errorf("the fence program got %q, %v", fenced, err)
	}
	s.as(t, s.be2, "kim", "RENAME INBOX.old INBOX.new", "DELETE INBOX.junk")
	s.as(t, s.be2, "cyrus", "CREATE user.ned", "SETACL user.max cyrus x", "DELETE user.max", "RENAME user.oli user.pam")
	site.put(t, s.be2, "ned", "INBOX", "first")

	noError(t, s.be1.Start())
	st := s.status(t, s.be2, "the return is done", func(st pairstatus.Status) bool { return st.Job != nil && st.Job.Finished })
	// Copied are kim's two new messages, the inbox of lee with its late expunge, and those of ned and pam.
	if r := st.Job.Recovery; r == nil || r.Messages != 1 || r.Left != 0 || r.Copied != 5 {
		t.Fatalf("the return: %+v, %+v", st.Job, r)
	}
	s.status(t, s.be2, "be1 is the replica", func(st pairstatus.Status) bool { return st.Replica == s.be1.Server && st.AutoSeconds == 2 })
	s.deliver(t, "lee", "rejoined", 250)
	s.awaitReplicated(t)
	if lag := s.awaitLag(t, "all is compared", func(l supervisor.Lag) bool { return l.Complete }); lag.Diverged.Count+lag.Ahead.Count > 0 {
		t.Errorf("the replica differs: %+v", lag)
	}
	wantAll := func() {
		t.Helper()
		s.wantMail(t, "kim", "INBOX", "early.kim.INBOX", "after", "late")
		s.wantMail(t, "kim", "INBOX.archive", "early.kim.INBOX.archive")
		s.wantMail(t, "kim", "INBOX.new", "early.kim.INBOX.old")
		s.wantMail(t, "lee", "INBOX", "early.lee.INBOX", "rejoined")
		s.wantMail(t, "ned", "INBOX", "first")
		s.wantMail(t, "pam", "INBOX", "early.oli.INBOX")
		s.wantNoAccess(t, "kim", "INBOX.junk")
		s.wantNoAccess(t, "max", "INBOX")
		s.wantNoConflicts(t)
	}
	wantAll()

	s.be2.Kill()
	s.awaitDoctor(t, "less than an hour ago")
	s.ctl(t, "backend", "fail-over", s.be2.Server, "--yes")
	s.AwaitEqual(t)
	wantAll()
}

func TestAutomaticFailoverHoldsBack(t *testing.T) {
	t.Parallel()
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.awaitReplicated(t)

	// A slow backend: it stalls again and again, in all for longer than the wait.
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "6s")
	for n := range 3 {
		noError(t, s.be1.Pause())
		<-time.After(3 * time.Second)
		noError(t, s.be1.Resume())
		s.awaitDelivery(t, "kim", fmt.Sprint("slow.", n))
	}
	s.wantUntouched(t)
	s.awaitReplicated(t)

	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "3s")
	s.be2.Kill()
	s.be1.Kill()
	s.awaitDoctor(t, s.be2.Server+" is down too")
	s.wantUntouched(t)

	// Once the replica is back, the fence program decides.
	noError(t, os.WriteFile(filepath.Join(s.dir, "broken"), nil, 0o600))
	noError(t, s.be2.Start())
	st := s.status(t, s.be1, "the failover fails", func(st pairstatus.Status) bool { return st.Job != nil && st.Job.State == "failed" })
	if st.State != pairstatus.StateActive || !strings.Contains(st.Job.Error, "no power switch") {
		t.Fatalf("after the fence program has failed: %+v, %+v", st, st.Job)
	}
	s.AwaitEqual(t)
	noError(t, s.be1.Start())
	s.awaitDelivery(t, "kim", "back")
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "back")
}

// The only coordinator, and so the leader, has no route to the backend. The frontend has one.
func TestAutomaticFailoverIgnoresTheLeadersPartition(t *testing.T) {
	t.Parallel()
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim"}})
	stopReplication := s.detachReplication(t)
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	file := s.Env("C1_CONFIG")
	conf, err := os.ReadFile(file)
	noError(t, err)
	unused := s.be1.Host[:strings.LastIndex(s.be1.Host, ".")] + ".99" // in the test's own network
	noError(t, os.WriteFile(file, regexp.MustCompile(regexp.QuoteMeta(s.be1.Host)+`\b`).ReplaceAll(conf, []byte(unused)), 0o600))
	noError(t, s.Kill("c1"))
	stopReplication() // it has no route to the relay either
	noError(t, s.Start("c1"))
	s.awaitDoctor(t, "f1 still reaches it")
	s.refused(t, "still responds to f1", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.awaitDelivery(t, "kim", "served")
	s.wantUntouched(t)

	// The mail of that time is not on the replica, which counts when the backend really dies.
	s.awaitLag(t, "the lag grows", func(l supervisor.Lag) bool { return l.Seconds > 30 })
	s.awaitDoctor(t, "the leader cannot measure")
	s.be1.Kill()
	s.awaitDoctor(t, "its replica was up to")
	s.wantUntouched(t)
}

// After a power cut, the server that boots last gets the whole wait. Here it hangs, as a host without power does.
func TestAutomaticFailoverWaitsAfterACommonOutage(t *testing.T) {
	t.Parallel()
	const wait = 15 * time.Second
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", wait.String())
	noError(t, s.be1.Pause())
	defer s.be1.Kill()
	s.be2.Kill()
	s.awaitDoctor(t, s.be2.Server+" is down too")
	back := time.Now()
	noError(t, s.be2.Start())
	s.status(t, s.be1, "the failover begins", func(st pairstatus.Status) bool { return st.Job != nil })
	if after := time.Since(back); after < wait {
		t.Errorf("be1 is powered off %v after its replica has started", after)
	}
}

// The replica breaks after its backend has died, so no comparison shows it. A switchover is waiting all the while.
func TestAutomaticFailoverNeedsAUsableReplica(t *testing.T) {
	t.Parallel()
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "move.settle=1h"}}, cyrus.Options{Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.awaitDelivery(t, "kim", "before")
	s.awaitReplicated(t)
	s.refused(t, "move.settle", "backend", "switch-over", s.be1.Server)
	s.ctl(t, "backend", "switch-over", s.be1.Server, "--yes", "--detach")
	s.awaitDoctor(t, "is waiting for MTA queues")
	s.killForFailover(t, s.be1)
	s.be2.Kill()
	spool, err := s.be2.Snapshot(cyrus.Spool)
	noError(t, err)
	noError(t, s.be2.Erase(cyrus.Spool))
	noError(t, s.be2.Start())
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.awaitDoctor(t, "opens no sampled mailbox")
	s.refused(t, "mount it", "backend", "fail-over", s.be1.Server, "--force", "--yes")

	s.be2.Kill()
	noError(t, s.be2.Mount(spool))
	noError(t, s.be2.Configure("lmtp_admins: nobody"))
	noError(t, s.be2.Start())
	s.awaitDoctor(t, "frontends cannot use "+s.be2.Server)
	s.wantUntouched(t)

	s.be2.Kill()
	noError(t, s.be2.Configure())
	noError(t, s.be2.Start())
	s.awaitDelivery(t, "kim", "after")
	s.wantMail(t, "kim", "INBOX", "before", "after")

	// While the old server is off, the command can be repeated for mailboxes that were restored on the replica.
	s.status(t, s.be1, "the return waits", func(st pairstatus.Status) bool { return st.Job != nil && st.Job.Step == "waiting" })
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--yes")
	s.status(t, s.be1, "the return waits again", func(st pairstatus.Status) bool { return st.State == pairstatus.StateReturned })
	s.AwaitEqual(t)
	noError(t, s.be1.Start())
	s.status(t, s.be2, "be1 is the replica", func(st pairstatus.Status) bool { return st.Replica == s.be1.Server })
}
