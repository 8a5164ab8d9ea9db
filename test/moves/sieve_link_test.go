//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"murder/cluster/moves/move"
	"murder/fsm"
	"murder/test/cyrus"
	"murder/test/kit/mailuser"
)

// startVacation gives a user a script that files into INBOX.filed, and activates a newer one. end returns to the first.
func startVacation(t *testing.T, n *cyrus.Node, user string) (end func()) {
	sieve := func(commands ...string) {
		_, err := mailuser.User{Name: user}.Sieve(n.Addr(cyrus.SievePort), commands...)
		noError(t, err)
	}
	put := func(name, text string) string { return fmt.Sprintf("PUTSCRIPT %q {%d+}\r\n%s", name, len(text), text) }
	sieve(put("usual", `require "fileinto"; fileinto "INBOX.filed";`), put("away", "keep;"), `SETACTIVE "away"`)
	return func() { sieve(`SETACTIVE "usual"`) }
}

// Meanwhile kim replaces a script and deactivates it. That one must stay inactive. lee returns to an older script.
func TestFailoverKeepsARenamedScriptActive(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "jane", "kim", "lee")
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE user.jane.filed", "CREATE user.kim", "CREATE user.lee", "CREATE user.lee.filed")
	for _, activate := range []string{`SETACTIVE "drop"`, `SETACTIVE ""`} {
		_, err := mailuser.User{Name: "kim"}.Sieve(s.be1.Addr(cyrus.SievePort), "PUTSCRIPT \"drop\" {8+}\r\ndiscard;", activate)
		noError(t, err)
		s.replay(t)
	}

	startVacation(t, s.be1, "jane")()
	endVacation := startVacation(t, s.be1, "lee")
	s.replay(t)
	endVacation()
	_, err := mailuser.User{Name: "jane"}.Sieve(s.be1.Addr(cyrus.SievePort), `RENAMESCRIPT "usual" "other"`)
	noError(t, err)
	s.replay(t)

	// Replication can remove the bytecode, which lmtpd then compiles again (sieve_db.c, sieve_script_rebuild).
	if cyrus.AtLeast(t, 3, 6) {
		files, _ := filepath.Glob(s.be2.Dir() + "/sieve/uuid/*/*/*/other.bc")
		if len(files) != 1 {
			t.Fatalf("the replica has the bytecode %v", files)
		}
		noError(t, os.Remove(files[0]))
	}

	s.failOver(t)
	for _, user := range []string{"jane", "lee"} {
		s.deliver(t, user, "after-"+user, 250)
		s.wantMail(t, user, "INBOX.filed", "after-"+user)
	}
	s.deliver(t, "kim", "kept", 250)
	s.wantMail(t, "kim", "INBOX", "kept")
}

func TestMoveKeepsAnOlderScriptActive(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t)
	u := s.user(t, s.be1, "filed")
	endVacation := startVacation(t, s.be1, u.Name)
	tr := s.at(t, u, moment{step: fsm.MoveHolding}, func() { s.control(t, move.Pause, u) })
	plan := s.begin(t, 1, u.Name)
	tr.await(t)
	until(t, "the pause", func() bool { return s.plan(plan).Running == 0 })
	endVacation()
	s.ctl(t, "resume", plan)
	s.await(t, plan, move.PlanDone)
	until(t, "the delivery", func() bool {
		reply, err := pairDeliver(s.cluster.Addr("f1", "lmtp"), u.Name, "after")
		return err == nil && reply.Code == 250
	})
	s.wantMessages(t, s.be2, u.Root()+".filed", 4)
}
