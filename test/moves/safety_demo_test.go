//go:build !cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"murder/cluster/moves/move"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// Two names lead to one server whose greeting has no name. Its mailbox must not be deleted as a copy of itself.
func TestMoveWithinOneServer(t *testing.T) {
	t.Parallel()
	net, s := claimNet(t), &moveSite{basic: true, servers: []string{"b1", "b2", "b3"}}
	one, args := net.Host(41), []string{"--demo-backends", "3"}
	s.backends = []mailuser.Backend{{IMAP: one + ":1143"}}
	name := regexp.MustCompile(`b1 server ready`)
	for _, port := range []int{1144, 1145} {
		s.relay(t, fromCluster, fmt.Sprint(one, ":", port), one+":1143").Rewrite(func(text string) string { return name.ReplaceAllString(text, "server ready") })
	}
	for server, port := range map[string]int{"b1": 1144, "b2": 1144, "b3": 1145} { // b2 has the address of b1, and b3 another
		args = append(args, "--set", fmt.Sprintf("backends.servers.%s.imap=%d", server, port), "--set", fmt.Sprintf("backends.servers.%s.host=%s", server, one))
	}
	s.start(t, net, 1, args...)
	c := must[*imapline.Conn](t)(imapline.Login(s.backends[0].IMAP, "cyrus", "labpass"))
	defer c.Close()
	must[imapline.Reply](t)(c.OK("CREATE news"))

	for _, target := range s.servers[1:] {
		s.ctl(t, "mailbox", "news", "--to", target, "--yes", "--detach", "--discard-copy")
		m := s.await(t, planID(s.plan("news")), move.PlanFailed).Moves[0]
		if wantText(t, m.Error, "are the same server"); strings.Contains(m.Error, "--discard-copy") {
			t.Errorf("the advice is: %s", m.Error)
		}
		s.ctl(t, "retry", m.ID, "--discard-copy", "--force")
		wantText(t, s.await(t, planID(s.plan("news")), move.PlanFailed).Moves[0].Error, "are the same server")
		s.ctl(t, "abort", m.ID)
		s.await(t, planID(s.plan("news")), move.PlanAborted)

		out, err := s.cluster.Murderctl(t.Context(), "c1", "mailbox", "delete-copy", "news", "--at", target, "--force", "--yes")
		wantText(t, fmt.Sprint(string(out), err), "are the same server")
		if left := s.names(t, 0, "news"); len(left) != 1 {
			t.Fatalf("%sthe server has %q", safety.If(len(left) == 0), left)
		}
		s.wantNothingAt(t, 0, "murder-probe")
	}
}

// A node that is both coordinator and frontend must confirm a hold, also if it advertises no address for clients.
func TestHoldAsksEveryFrontend(t *testing.T) {
	t.Parallel()
	s := startDemoMoveSite(t, 3)
	u := s.newUser(t, mailuser.Size{})
	host, _, _ := strings.Cut(s.cluster.Addr("c1", "http"), ":")
	dir, err := os.MkdirTemp("", "hold") // short enough for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	users := filepath.Join(dir, "users")
	if err := os.WriteFile(users, []byte("jane:{PLAIN}labpass\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	config := fmt.Sprintf("[mupdate]\nlisten = []\n[imap]\nlisten = []\nlisten_tls = []\n[pop3]\nlisten = []\nlisten_tls = []\n[sieve]\nlisten = []\n"+
		"[socketmap]\nlisten = []\n[backends.default]\nauthname = \"murder\"\npassword = \"labpass\"\n[lmtp]\nlisten = [%q]\n[users]\nfile = %q\n",
		filepath.Join(dir, "lmtp"), users)
	if err := s.cluster.Join(t.Context(), "z1", "both", host[:strings.LastIndexByte(host, '.')]+".9", config); err != nil {
		t.Fatal(err)
	}
	if err := s.cluster.Pause("z1"); err != nil {
		t.Fatal(err)
	}
	plan := s.begin(t, 1, u.Name)
	until(t, "the attempt", func() bool { m := s.status(u.Name); return m.Error != "" || m.Step == move.StepDone })
	wantText(t, s.status(u.Name).Error, "z1 did not confirm the hold")
	s.wantAt(t, u, 0)
	if err := s.cluster.Resume("z1"); err != nil {
		t.Fatal(err)
	}
	s.await(t, plan, move.PlanDone)
}
