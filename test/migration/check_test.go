//go:build cyrus

package migration

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/mupdateline"
)

// Five things are wrong in old's map. A check names these, and nothing that is right, although the site goes on working.
func TestCheckFindsWhatIsWrong(t *testing.T) {
	whole(t)
	s := prepare(t, Options{Conf: map[string][]string{"": {"virtdomains: userid", "defaultdomain: rig.test"}}})
	be1, be2 := s.Node("be1"), s.Node("be2")
	s.create(be1, "user.elsewhere", "user.bare", "user.two@alpha.test")
	old, err := mupdateline.Login(s.Old.Addr(cyrus.MupdatePort), s.Admin(), s.Password())
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	const rights = "anyone\tlrs\t"
	wrong := []string{"user.dead", "Alpha.Test!user.two", "user.elsewhere", "user.left", "user.bare"}
	for _, row := range [][]string{
		{"ACTIVATE", wrong[0], "be9.rig.test!default", rights},
		{"ACTIVATE", wrong[1], be1.Server + "!default", rights},
		{"ACTIVATE", wrong[2], be2.Server + "!default", rights},
		{"RESERVE", wrong[3], be1.Server + "!default"},
		{"ACTIVATE", wrong[4], be1.Server + "!default", ""},
	} {
		if _, err := old.Do(row[0], row[1:]...); err != nil {
			t.Fatalf("%q: %v", row, err)
		}
	}
	s.follow()
	s.lead(true)
	s.Load = s.Begin()
	s.check() // a leader looks on for a while
	var subjects []string
	for _, o := range s.checkAll() {
		if o.Level != "good" {
			subjects = append(subjects, o.Subject)
			t.Logf("%+v", o)
		}
	}
	wrong[0] = "be9.rig.test" // all that is there
	slices.Sort(subjects)
	slices.Sort(wrong)
	if !slices.Equal(subjects, wrong) {
		t.Errorf("the check names %q, not %q", subjects, wrong)
	}
	s.judge()
}

// create makes mailboxes on a backend while there is no load.
func (s *story) create(n *cyrus.Node, names ...string) {
	s.t.Helper()
	c, err := n.IMAP(s.Admin())
	if err != nil {
		s.t.Fatal(err)
	}
	defer c.Close()
	for _, name := range names {
		if _, err := c.OK("CREATE %q", name); err != nil {
			s.t.Fatal(err)
		}
	}
}

// checkAll compares both maps, and asks each backend with a shell on its machine.
func (s *story) checkAll() (found []admin.Obstacle) {
	s.t.Helper()
	if told, err := s.ask(s.t.Context(), &found, "check", "--full", "--yes", "--exec", s.onBackend()); !told {
		s.t.Fatal(err)
	}
	return found
}

// onBackend is a command that runs a shell where {server} is, as ssh would.
func (s *story) onBackend() string {
	s.t.Helper()
	script := "#!/bin/sh\ncase $1 in\n"
	for _, n := range s.Backends() {
		script += fmt.Sprintf("%s) export IMAPD_CONF=%s/%s/imapd.conf; exec nsenter --mount --net --target %d sh ;;\n", n.Server, s.Dir, n.Name, n.PID())
	}
	script += "*) echo \"ssh: Could not resolve hostname $1\" >&2; exit 255 ;;\nesac\n"
	file := filepath.Join(s.Dir, "ssh")
	if err := os.WriteFile(file, []byte(script), 0o700); err != nil {
		s.t.Fatal(err)
	}
	return file + " {server}"
}

// A backend that may use DIGEST-MD5 alone could not sign on at ours. The check names it, so it is not led over; when it has
// tried nevertheless, the status names it, and ours does not take over. Mended, it goes the way of the others.
func TestForcedMechanism(t *testing.T) {
	whole(t)
	if !alone(t) {
		return
	}
	conf := map[string][]string{
		"mupdate": {"mupdate_sasl_mech_list: SCRAM-SHA-256 DIGEST-MD5 PLAIN"},
		"be3":     {"force_sasl_client_mech: DIGEST-MD5"},
	}
	s := begin(t, Options{Machines: true, Conf: conf})
	be3 := s.Node("be3")
	s.follow()
	s.goOn()
	var named []string
	for _, o := range s.checkAll() {
		if o.Level == admin.ObstacleStop {
			named = append(named, o.Subject+": "+o.Detail)
		}
	}
	if len(named) != 1 || !strings.HasPrefix(named[0], be3.Server) || !strings.Contains(named[0], "force_sasl_client_mech") {
		t.Errorf("the check names %q", named)
	}
	s.lead(true, "be1", "be2")
	s.goOn()

	trial := s.file("trial.conf", trialConf(t, filepath.Join(s.Dir, be3.Name, "imapd.conf"), s.Cluster.Addr("c2", "mupdate")))
	if out, err := be3.Exec("ctl_mboxlist", "-C", trial, "-m", "-w"); err == nil {
		t.Errorf("it has signed on: %s", out)
	}
	how := func(m admin.MigrationStatus, n *cyrus.Node) (b admin.MigrationBackend) {
		if i := slices.IndexFunc(m.Backends, func(b admin.MigrationBackend) bool { return b.Server == n.Server }); i >= 0 {
			b = m.Backends[i]
		}
		return b
	}
	s.await("the sign-ons", func(m admin.MigrationStatus) bool {
		return how(m, be3).SignOnProblem != "" && how(m, be3).SignOn == "" && how(m, s.Node("be1")).SignOn == "SCRAM-SHA-256" && how(m, s.Node("be2")).SignOn == "SCRAM-SHA-256"
	})
	s.refused("tried to authenticate to this cluster", "takeover")
	s.judge()

	conf["be3"] = nil
	if err := errors.Join(be3.SetMupdate(net.JoinHostPort(name(3), "3905")), be3.Restart()); err != nil {
		t.Fatal(err)
	}
	s.lead(true)
	s.Load = s.Begin()
	s.goOn()
	s.await("its sign-on", func(m admin.MigrationStatus) bool {
		return how(m, be3).SignOn == "SCRAM-SHA-256" && how(m, be3).SignOnProblem == ""
	})
	s.check()
	s.migrate("takeover")
	s.goOn()
	s.judge()
}

// trialConf is a backend's imapd.conf with another MUPDATE server.
func trialConf(t *testing.T, file, master string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`(?m)^mupdate_server: .*$`).ReplaceAllString(string(text), "mupdate_server: "+master)
}
