//go:build cyrus

package moves

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/cluster/pairs/switchover"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// switchSite is a relayed pair whose servers take turns.
type switchSite struct {
	*relaySite
	active, standby *cyrus.Node
}

func (s *switchSite) command(more ...string) []string {
	return append([]string{"backend", "switch-over", s.active.Server}, more...)
}

func (s *switchSite) start(t *testing.T) (job uint32) {
	t.Helper()
	var r switchover.Report
	pairAwait(t, "the switchover starts", func() error { // a restarted server may need a moment
		return s.MurderctlJSON(t.Context(), s.at, &r, s.command("--yes", "--detach")...)
	})
	return r.Job
}

// watch returns a switchover's status when it is as wanted, or has finished. It asks the frontend, which no test kills.
func (s *switchSite) watch(t *testing.T, job uint32, wanted func(switchover.Status) bool) (status switchover.Status) {
	t.Helper()
	at := *s.pairSite
	at.at = "f1"
	pairAwait(t, "the switchover gets on", func() error {
		list, err := pairGet(t, &at, switchover.List)
		i := slices.IndexFunc(list, func(st switchover.Status) bool { return st.Job == job })
		if err != nil || i < 0 {
			return fmt.Errorf("%+v: %w", list, err)
		}
		status = list[i]
		return pairCheck(status.Finished || wanted(status), status)
	})
	return status
}

// finish waits for the end of a switchover, and checks that the map agrees with its result.
func (s *switchSite) finish(t *testing.T, job uint32) switchover.Status {
	t.Helper()
	status := s.watch(t, job, func(switchover.Status) bool { return false })
	t.Logf("%+v", status)
	if status.Switched {
		s.active, s.standby = s.standby, s.active
	}
	s.wantOnlyActive(t)
	return status
}

func (s *switchSite) wantOnlyActive(t *testing.T) {
	t.Helper()
	list := func(n *cyrus.Node) string {
		return s.ctl(t, "mailbox", "list", "--server", n.Server, "--consistent", "-o", "plain")
	}
	if on, off := list(s.active), list(s.standby); !strings.Contains(on, "user.jane") || strings.Contains(off, "user.") {
		t.Fatalf("on %s:\n%s\non %s:\n%s", s.active.Name, on, s.standby.Name, off)
	}
}

// stallHold leaves a POP3 QUIT unanswered, for which a hold waits.
func (s *switchSite) stallHold(t *testing.T) (resume func()) {
	t.Helper()
	c, err := dialLines(s.Addr("f1", "pop3"))
	noError(t, err)
	t.Cleanup(func() { c.Close() })
	if c.run(t, "", "USER kim", "PASS labpass") < 3 {
		t.Fatal("the POP3 login failed")
	}
	pids, err := s.active.Servers("pop3d")
	noError(t, err)
	signal := func(sig syscall.Signal) {
		for _, pid := range pids {
			_ = syscall.Kill(pid, sig) // it may have been killed with its server
		}
	}
	signal(syscall.SIGSTOP)
	noError(t, c.PrintfLine("QUIT"))
	return func() { signal(syscall.SIGCONT) }
}

// interrupted switches over while something is killed, and repeats the command if that has given up. Unless the hold is stalled,
// it is so short that the kill may come after the switch.
func (s *switchSite) interrupted(t *testing.T, victim string, stalled bool) {
	resume := func() {}
	if stalled {
		resume = s.stallHold(t)
	}
	job := s.start(t)
	holding := s.watch(t, job, func(st switchover.Status) bool { return st.Step == "holding" || st.Switched })
	if stalled && holding.Step != "holding" {
		t.Fatalf("the hold did not wait for a running command: %+v", holding)
	}
	node, server := holding.Worker, map[string]*cyrus.Node{"backend": s.active, "replica": s.standby}[victim]
	if victim == "leader" {
		var err error
		node, err = s.Leader(t.Context())
		noError(t, err)
	}
	if server != nil {
		server.Kill()
		resume()
		noError(t, server.Start())
	} else {
		noError(t, s.Kill(node))
		resume()
		s.watch(t, job, func(st switchover.Status) bool { return st.Switched })
		noError(t, s.Start(node))
	}
	if status := s.finish(t, job); !status.Switched && (server == nil || !s.finish(t, s.start(t)).Switched) {
		t.Fatalf("no switchover after the %s was killed: %+v", victim, status)
	}
}

func TestSwitchover(t *testing.T) {
	t.Parallel()
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 3, Frontends: 1}, cyrus.Options{Users: []string{"jane", "kim"}})}
	s.active, s.standby = s.be1, s.be2
	jane, picture := s.create(t, "jane")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE notices")

	// The replica has a user whom the backend has not, and would bring back.
	s.refused(t, "is a replica", "backend", "switch-over", s.be2.Server, "--yes")
	s.refused(t, "nothing was done", s.command()...)
	s.as(t, s.be2, "cyrus", "LOCALCREATE user.gone")
	s.refused(t, "1 mailboxes differ between be1.rig.test and be2.rig.test (user.gone). Before you repeat the switchover, "+
		"review the copy that is not in the map: murderctl mailbox delete-copy user.gone --at be2.rig.test", s.command("--yes")...)
	s.wantOnlyActive(t)
	s.as(t, s.be2, "cyrus", "LOCALDELETE user.gone")

	s.deliver(t, "kim", "known", 250) // so that the session has a message to compare at the replica
	idle, err := imapline.Login(s.Addr("f1", "imap"), "kim", "labpass")
	noError(t, err)
	defer idle.Close()
	_, err = idle.OK("SELECT INBOX")
	noError(t, err)
	_, err = idle.Send("IDLE")
	noError(t, err)
	load := jane.Start(t, s.traffic())
	load.Await(t)

	var report switchover.Report
	noError(t, json.Unmarshal([]byte(s.ctl(t, s.command("--yes", "-o", "json")...)), &report))
	s.finish(t, report.Job)
	s.deliver(t, "kim", "pushed", 250)
	for line := ""; !strings.Contains(line, "2 EXISTS"); {
		if line, err = idle.Line(pairPatience); err != nil || strings.Contains(line, "BYE") || strings.Contains(line, "EXPUNGE") {
			t.Fatalf("IDLE after the switchover: %q, %v", line, err)
		}
	}

	victims := []string{"worker"}
	if harness.IsLong() {
		victims = append(victims, slices.Repeat([]string{"backend", "leader", "replica", "worker"}, 2)...) // ten with the one above
	}
	for i, victim := range victims {
		load.Await(t)
		s.as(t, s.active, "kim", fmt.Sprint("CREATE INBOX.new", i), fmt.Sprintf("RENAME INBOX.new%d INBOX.renamed%[1]d", i))
		s.interrupted(t, victim, i < 4)
		s.as(t, s.active, "kim", fmt.Sprint("DELETE INBOX.renamed", i))
	}
	load.Await(t)
	load.Check(t, picture, addresses(s.active))

	// An MTA delivers to the old server just after the switch. The job waits for the new server's sync_client, so it sees that.
	old, next := s.active, s.standby
	services, _, _ := strings.Cut(s.cyrusConf, "DAEMON")
	noError(t, next.Extend(s.imapdConf, services))
	noError(t, next.Restart())
	job := s.start(t)
	s.watch(t, job, func(st switchover.Status) bool { return st.Switched })
	s.refused(t, "the users are already on "+next.Server, s.command("--cancel")...)
	direct, err := mailuser.User{Name: "kim"}.Login(old.Addr(cyrus.IMAPPort))
	noError(t, err)
	noError(t, direct.Append("INBOX", mailuser.Message("direct", 500)))
	direct.Close()
	noError(t, old.Restart()) // the job's first attempt at the check fails
	stop, err := next.Background("sync_client", "-R", "-L")
	noError(t, err)
	defer stop()
	if status := s.finish(t, job); status.Merged != 1 || status.Warning != "" {
		t.Errorf("after a direct delivery: %+v", status)
	}
	s.wantCopies(t, s.active, "kim", "INBOX", 1, "pushed", "direct")
	s.wantNoConflicts(t)
	s.AwaitEqual(t)
}

// A switchover that cannot confirm its hold releases the users and changes nothing.
func TestSwitchoverWithoutAFrontend(t *testing.T) {
	harness.Long(t)
	t.Parallel()
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 2}, cyrus.Options{Users: []string{"jane"}})}
	s.active, s.standby = s.be1, s.be2
	jane, picture := s.create(t, "jane")
	load := jane.Start(t, s.traffic())
	load.Await(t)
	job := s.start(t)
	noError(t, s.Pause("f2"))
	began := time.Now()
	if status := s.finish(t, job); status.Switched || !strings.Contains(status.Error, "frontend f2") {
		t.Errorf("after %v: %+v", time.Since(began), status)
	}
	noError(t, s.Resume("f2"))
	load.Await(t)
	load.Check(t, picture, addresses(s.be1))
}

// A replica that users cannot write to is refused, and a canceled switchover changes nothing.
func TestSwitchoverRefusedAndCanceledOnRelease312(t *testing.T) {
	t.Parallel()
	cyrus.Release312.Require(t)
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "move.settle=1h"}},
		cyrus.Options{Users: []string{"jane"}, Releases: map[string]cyrus.Release{"": cyrus.Release312}})}
	s.active, s.standby = s.be1, s.be2
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	s.awaitReplicated(t)
	reconfigure := func(line string) {
		noError(t, s.be2.Extend(s.imapdConf+line, s.cyrusConf))
		noError(t, s.be2.Restart())
	}
	for _, option := range []string{"readonly", "replicaonly"} {
		reconfigure(option + ": yes\n")
		s.refused(t, "remove "+option, s.command("--yes", "--now")...)
	}
	reconfigure("")

	job := s.start(t) // it waits for move.settle
	s.ctl(t, s.command("--cancel")...)
	if status := s.finish(t, job); status.Switched {
		t.Fatalf("after --cancel: %+v", status)
	}
	s.refused(t, "is not being switched over", s.command("--cancel")...)

	s.ctl(t, s.command("--yes", "--now")...)
	s.active, s.standby = s.be2, s.be1
	s.wantOnlyActive(t)
	s.deliver(t, "jane", "after", 250)
	s.awaitReplicated(t)
	s.wantCopies(t, s.be1, "jane", "INBOX", 1, "after")
}
