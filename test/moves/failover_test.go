//go:build cyrus

package moves

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// replicaSite has be1 replicate to be2 with Cyrus's sync_client.
type replicaSite struct {
	*pairSite
	jane     mailuser.User
	picture  mailuser.Picture // of jane, before the load
	load     *mailuser.Load
	others   []string // users with only an inbox
	behind   []string // every hundredth of them, who gets late mail too
	stopFeed func()
	backup   string
	push     bool // the backends run ctl_mboxlist -m when they start
}

var replicateToBe2 = []string{"sync_log: yes", "sync_host: be2.rig.test", "sync_authname: cyrus", "sync_password: labpass", "force_sasl_client_mech: PLAIN"}

// lateMail is what be1 gets after its replication has stopped. The replica lacks the last three mailboxes.
var lateMail = []struct{ user, mailbox, id string }{
	{"jane", "INBOX", "late.1"}, {"jane", "INBOX", "late.2"}, {"kim", "INBOX", "late.3"},
	{"kim", "INBOX.new", "late.4"}, {"lee", "INBOX", "late.5"}, {"kim", "notices", "late.6"},
}

func startReplicaSite(t *testing.T, coordinators, users int, push bool) *replicaSite {
	s := &replicaSite{push: push, backup: filepath.Join(t.TempDir(), "backup")}
	s.pairSite = startPairSite(t, harness.Options{Coordinators: coordinators, Frontends: 1, Args: []string{"--set", "cluster.timing=wan"}},
		cyrus.Options{Users: []string{"jane", "kim", "lee"}, NoPush: !push,
			Conf: map[string][]string{"be1": replicateToBe2}})
	s.refused(t, "has no replica", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.declareAsync(t, s.be1.Server, strings.ToUpper(s.be2.Server))
	s.jane, s.picture = s.create(t, "jane")
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	_, err := s.be1.Exec("sync_client", "-L", "-A")
	noError(t, err)
	for n := range users {
		if s.others = append(s.others, fmt.Sprintf("u%05d", n)); n%100 == 0 {
			s.behind = append(s.behind, s.others[n])
		}
	}
	s.inParallel(func(users []string) {
		c, err := s.be1.IMAP("cyrus")
		for i := 0; err == nil && i < len(users); i++ {
			_, err = c.OK("CREATE user.%s", users[i])
		}
		if err != nil {
			t.Error(err)
			return
		}
		c.Close()
	})
	s.stopFeed, err = s.be1.Background("sync_client", "-R", "-L")
	noError(t, err)
	t.Cleanup(s.stopFeed)
	return s
}

func (s *replicaSite) inParallel(do func(users []string)) {
	var wg sync.WaitGroup
	for users := range slices.Chunk(s.others, len(s.others)/4) {
		wg.Go(func() { do(users) })
	}
	wg.Wait()
}

func (s *replicaSite) awaitStatus(t *testing.T, what string, wanted func(pairstatus.Status) bool) (status pairstatus.Status) {
	t.Helper()
	pairAwait(t, what, func() error {
		list, err := pairGet(t, s.pairSite, failover.ListPairs)
		list = slices.DeleteFunc(list, func(st pairstatus.Status) bool { return st.Replica == "" && st.Job == nil }) // a successor
		if err != nil || len(list) != 1 {
			return fmt.Errorf("%+v: %w", list, err)
		}
		status = list[0]
		return pairCheck(wanted(status), fmt.Sprintf("%+v, job %+v", status, status.Job))
	})
	return status
}

func (s *replicaSite) wantFinding(t *testing.T, text string) {
	t.Helper()
	pairAwait(t, "doctor says "+text, func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "doctor") // it exits with 1 if it finds a problem
		return pairCheck(strings.Contains(string(out), text), string(out))
	})
}

// locations returns the map without the indexes.
func (s *replicaSite) locations(t *testing.T) (at1, at2 string) {
	names := func(n *cyrus.Node) string {
		var list []string
		for line := range strings.Lines(s.ctl(t, "mailbox", "list", "--server", n.Server, "--consistent", "-o", "plain")) {
			if name, _, _ := strings.Cut(line, "\t"); !strings.HasPrefix(name, "DELETED.") {
				list = append(list, name)
			}
		}
		return strings.Join(list, " ")
	}
	return names(s.be1), names(s.be2)
}

// replicateAndFallBehind runs the load with a working replica, then stops the replication and sends lateMail.
func (s *replicaSite) replicateAndFallBehind(t *testing.T) {
	s.load = s.jane.Start(t, s.traffic())
	s.load.Await(t)
	for range 2 {
		_, err := s.be2.Exec("ctl_mboxlist", "-m", "-a")
		noError(t, err)
		s.as(t, s.be1, "kim", "SETACL INBOX lee lr", "DELETEACL INBOX lee")
		s.load.Await(t)
	}
	s.load.Stop()
	s.deliver(t, "kim", "early", 250)
	pairAwait(t, "the replica has the last message", func() error {
		c, err := mailuser.User{Name: "kim"}.Login(s.be2.Addr(cyrus.IMAPPort))
		noError(t, err)
		defer c.Close()
		r, err := c.OK("STATUS INBOX (MESSAGES)")
		return cmp.Or(err, pairCheck(strings.Contains(strings.Join(r.Lines, ""), "MESSAGES 1"), r))
	})
	caughtUp := time.Now()
	s.awaitStatus(t, "the replica is up to date", func(st pairstatus.Status) bool {
		return st.Lag != nil && st.Lag.Complete && st.Lag.Users == 0 && st.Lag.Reached.After(caughtUp) && st.Lag.Route == "direct"
	})
	s.wantFinding(t, "its replication is not fenced")
	s.wantNoConflicts(t)
	if _, at2 := s.locations(t); at2 != "" {
		t.Fatalf("the replica has won %s", at2)
	}

	s.stopFeed()
	s.replay(t)
	s.as(t, s.be1, "cyrus", "CREATE user.kim.new", "CREATE user.lee", "CREATE notices", "SETACL notices anyone lrswip")
	for _, m := range lateMail {
		if m.mailbox == "INBOX" {
			continue
		}
		text := mailuser.Message(m.id, 500)
		s.as(t, s.be1, m.user, fmt.Sprintf("APPEND %s {%d+}\r\n%s", m.mailbox, len(text), text))
	}
	for _, m := range lateMail {
		if m.mailbox == "INBOX" {
			s.deliver(t, m.user, m.id, 250)
		}
	}
	for _, user := range s.behind {
		s.deliver(t, user, "late", 250)
	}
	stopped := time.Now()
	s.awaitStatus(t, "the lag is shown", func(st pairstatus.Status) bool { return s.showsLateMail(st.Lag) })
	t.Logf("the lag was right %v after the last delivery", time.Since(stopped).Round(time.Millisecond))
	s.ctl(t, "backup", "save", s.backup)
}

// showsLateMail reports whether the lag is exactly the late mail, including that in the shared mailbox.
func (s *replicaSite) showsLateMail(lag *supervisor.Lag) bool {
	return lag != nil && lag.Users == 4+len(s.behind) && lag.Messages == len(lateMail)+len(s.behind)
}

func (s *replicaSite) selectInbox(user string) (imapline.Reply, error) {
	c, err := mailuser.User{Name: user}.Login(s.Addr("f1", "imap"))
	if err != nil {
		return imapline.Reply{}, err
	}
	defer c.Close()
	return c.Do("SELECT INBOX")
}

// wantFailedOver checks the state between the failover and the return.
func (s *replicaSite) wantFailedOver(t *testing.T) {
	t.Helper()
	if at1, _ := s.locations(t); at1 != "notices user.kim.new user.lee" {
		t.Fatalf("still on be1: %.300s", at1)
	}
	s.wantNoConflicts(t)
	s.deliver(t, "lee", "deferred", 451)
	if r, err := s.selectInbox("lee"); err != nil || !strings.Contains(r.Text, "[UNAVAILABLE]") {
		t.Errorf("%sa user whom the replica lacks: %+v, %v", safety.If(r.Status == "OK"), r, err)
	}
}

func (s *replicaSite) checkFailover(t *testing.T) {
	s.AwaitEqual(t)
	began := time.Now()
	s.inParallel(func(users []string) {
		for _, user := range users {
			if r, err := s.selectInbox(user); err != nil || r.Status != "OK" {
				t.Errorf("%s cannot open the inbox: %+v, %v", user, r, err)
				return
			}
		}
	})
	t.Logf("%d users opened their inboxes in %v, four at a time", len(s.others), time.Since(began).Round(time.Millisecond))
	s.load.Check(t, withUIDGap(s.picture), addresses(s.be2))
	s.wantFailedOver(t)
	s.wantFinding(t, "notices, user.kim.new, user.lee")
	s.wantCopies(t, s.be2, "jane", "INBOX", 0, "late.1", "late.2")

	s.deliver(t, "jane", "after.1", 250)
	s.as(t, s.be2, "kim", "SELECT INBOX", `STORE 1 +FLAGS \Deleted`, "EXPUNGE")
	s.deliver(t, "kim", "after.2", 250)
	for n := 0; n < len(s.others); n += 10 {
		s.deliver(t, s.others[n], "after", 250)
	}
	for _, user := range s.behind {
		s.wantCopies(t, s.be2, user, "INBOX", 0, "late")
	}

	if err := s.be1.Start(); s.push == (err == nil) {
		t.Fatalf("starting the fenced backend, with a push: %v: %v", s.push, err)
	}
	if _, err := s.be1.Exec("ctl_mboxlist", "-m", "-a"); err == nil {
		t.Error(safety.Violation + "the fenced backend's push was accepted")
	}
	s.wantFailedOver(t)
	s.ctl(t, "backup", "restore", s.backup, "--yes")
	s.wantFailedOver(t)
}

func (s *replicaSite) awaitReturn(t *testing.T) pairstatus.Status {
	t.Helper()
	began, counts := time.Now(), map[int]bool{}
	status := s.awaitStatus(t, "the return is done", func(st pairstatus.Status) bool {
		if r := st.Job.Recovery; r != nil {
			counts[r.Checked] = true
		}
		return st.Job.Kind == "return" && st.Job.Finished
	})
	t.Logf("the return took %v, and showed %d different counts of checked users", time.Since(began).Round(time.Millisecond), len(counts))
	return status
}

func (s *replicaSite) checkReturn(t *testing.T) {
	s.ctl(t, "backend", "return", s.be1.Server, "--yes", "--detach")
	if !s.be1.Running() {
		s.awaitStatus(t, "be1 may start", func(st pairstatus.Status) bool { return st.State == pairstatus.StateReturned })
		noError(t, s.be1.Start())
	}
	first := s.awaitReturn(t).Job.Recovery
	if first == nil || first.Messages != 3+len(s.behind) || first.Mailboxes != 3 || first.Left != 0 {
		t.Errorf("the first return: %+v", first)
	}
	_, err := s.be1.Exec("ctl_mboxlist", "-m", "-a")
	noError(t, err)
	s.ctl(t, "backend", "return", s.be1.Server, "--discard", "--yes", "--detach")
	status := s.awaitReturn(t)
	if r := status.Job.Recovery; r == nil || r.Messages+r.Mailboxes+r.Left != 0 || status.State != pairstatus.StateActive {
		t.Errorf("the second return: %+v, %+v", status, r)
	}
	// A sync_client that starts on be1 now changes nothing.
	before, err := s.jane.Picture(addresses(s.be2))
	noError(t, err)
	s.replay(t)
	after, err := s.jane.Picture(addresses(s.be2))
	noError(t, err)
	if !maps.Equal(before, after) {
		maps.DeleteFunc(before, func(fact, value string) bool { return after[fact] == value })
		t.Errorf(safety.Violation+"the replay of be1's log has changed jane; these facts are gone: %v", before)
	}
	for _, user := range s.behind {
		s.wantCopies(t, s.be2, user, "INBOX", 1, "late", "after")
	}
	for _, m := range lateMail {
		s.wantCopies(t, s.be2, m.user, m.mailbox, 1, m.id)
	}
	s.wantCopies(t, s.be2, "jane", "INBOX", 1, "after.1")
	s.wantCopies(t, s.be2, "kim", "INBOX", 0, "early")
	s.deliver(t, "lee", "after.3", 250)
	if counts, err := s.load.Count(s.be2.Addr(cyrus.IMAPPort)); err != nil || len(counts.Lost) > 0 {
		t.Errorf("%safter the return: %v, %v", safety.If(err == nil || safety.MailboxGone(err)), counts.Lost, err)
	}
	s.wantNoConflicts(t)
	if left := s.as(t, s.be1, "cyrus", `LIST "" *`); left != "" {
		t.Errorf("after the discard be1 has:\n%.500s", left)
	}
	s.declareAsync(t, s.be2.Server, s.be1.Server)
}

func TestFailoverOfADeadBackend(t *testing.T) {
	t.Parallel()
	s := startReplicaSite(t, 1, harness.Repeat(8, sizeFromEnv(t, "MURDER_FAILOVER_USERS", 10_000)), true)
	s.replicateAndFallBehind(t)
	s.refused(t, "nothing was done: "+s.be1.Server+" still responds", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	session, err := imapline.Login(s.Addr("f1", "imap"), "jane", "labpass")
	noError(t, err)
	defer session.Close()
	_, err = session.OK("SELECT INBOX")
	noError(t, err)

	locked := s.others[1]
	s.ctl(t, "user", "lock", locked, "--reason", "phished")

	// A stopped server looks like one that has lost power behind a TCP proxy. It closes no connection.
	noError(t, s.be1.Pause())
	s.refused(t, "--is-off", "backend", "failover", s.be1.Server, "--yes")
	s.refused(t, "slow or hung", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	lag := s.awaitStatus(t, "nothing is fenced", func(st pairstatus.Status) bool { return st.State == pairstatus.StateActive && st.Job == nil }).Lag
	if !s.showsLateMail(lag) {
		t.Fatalf("the lag is %+v", lag)
	}
	shown := fmt.Sprintf("behind, lacking at least %s of %s", admin.Count(lag.Messages, "message"), admin.Count(lag.Users, "user"))
	began := time.Now()
	_, err = s.Murderctl(t.Context(), s.at, "backend", "fail-over", s.be1.Server, "--is-off", "--force", "--yes")
	for _, text := range []string{shown, "was at most", "3 mailboxes will stay unavailable", "notices, user.kim.new, user.lee"} {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("want %q in: %v", text, err)
		}
	}
	t.Logf("%d users failed over in %v, with the plan", len(s.others)+2, time.Since(began).Round(time.Millisecond))
	if line, err := session.Line(pairPatience); !strings.HasPrefix(line, "* BYE [UNAVAILABLE]") {
		t.Errorf("a session at the fenced backend got %q, %v", line, err)
	}
	s.be1.Kill()
	if r, err := s.selectInbox(locked); err == nil || !strings.Contains(err.Error(), "logging in as "+locked) {
		t.Errorf("%sa locked user after the failover: %+v, %v", safety.If(err == nil), r, err)
	}
	s.ctl(t, "user", "unlock", locked) // checkFailover opens their inbox
	s.checkFailover(t)
	s.checkReturn(t)
}

// The first fence_exec fails. During the second, the worker and the replica die.
func TestFailoverSurvivesCrashes(t *testing.T) {
	t.Parallel()
	s := startReplicaSite(t, 3, 4, false)
	s.replicateAndFallBehind(t)
	dir := t.TempDir()
	script := fmt.Sprintf(`cd %s; test -e works || { echo no power switch; exit 3; }; echo "$0" >asked; until test -e off -o ! -e works; do sleep 0.05; done`, dir)
	for _, id := range s.Coordinators() {
		file := s.Env(strings.ToUpper(id) + "_CONFIG")
		old, err := os.ReadFile(file)
		noError(t, err)
		noError(t, os.WriteFile(file, fmt.Appendf(old, "\n[failover]\nfence_exec = [\"/bin/sh\", \"-c\", %q]\n", script), 0o600))
		noError(t, s.Signal(id, syscall.SIGHUP))
		pairAwait(t, id+" has reloaded", func() error {
			_, err := s.Murderctl(t.Context(), id, "backend", "fail-over", s.be1.Server)
			return pairCheck(err != nil && strings.Contains(err.Error(), "must succeed"), err)
		})
	}
	s.refused(t, "no power switch", "backend", "fail-over", s.be1.Server, "--yes")
	s.AwaitEqual(t)
	s.deliver(t, "kim", "deferred", 451)
	s.ctl(t, "backend", "return", s.be1.Server, "--yes")
	s.AwaitEqual(t)
	if r, err := s.selectInbox("kim"); err != nil || r.Status != "OK" {
		t.Fatalf("after the fence was lifted: %+v, %v", r, err)
	}

	noError(t, os.WriteFile(filepath.Join(dir, "works"), nil, 0o600))
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--yes", "--detach")
	pairAwait(t, "fence_exec runs", func() error {
		asked, err := os.ReadFile(filepath.Join(dir, "asked"))
		return cmp.Or(err, pairCheck(string(asked) == s.be1.Server+"\n", string(asked)))
	})
	worker := s.awaitStatus(t, "be1 is fenced", func(st pairstatus.Status) bool { return st.State == pairstatus.StateFenced }).Job.Worker
	noError(t, s.Kill(worker))
	s.be1.Kill()
	s.be2.Kill()
	noError(t, os.WriteFile(filepath.Join(dir, "off"), nil, 0o600))
	if worker == s.at {
		s.at = "c2"
	}
	s.awaitStatus(t, "the job waits", func(st pairstatus.Status) bool { return strings.Contains(st.Job.Error, "waiting for the replica") })
	s.deliver(t, "kim", "deferred", 451)
	pairAwait(t, "the leader changes", func() error {
		_, err := s.Murderctl(t.Context(), s.at, "cluster", "transfer")
		return err
	})
	s.awaitStatus(t, "the new leader has the lag", func(st pairstatus.Status) bool { return s.showsLateMail(st.Lag) })
	noError(t, s.Start(worker))
	noError(t, s.be2.Start())
	s.awaitStatus(t, "the failover is done", func(st pairstatus.Status) bool { return st.Job.State == "done" })
	s.checkFailover(t)
	s.checkReturn(t)
}
