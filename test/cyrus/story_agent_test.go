//go:build cyrus

package cyrus

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

// An agent beside a backend: the backend's mupdate_server is on its own host, and the loss of any
// coordinator, the leader too, is the agent's to survive. All of the backend's commands go on.
func TestAgentBesideABackend(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Backends: 1})
	c := m.ours(t)
	be1 := m.Node("be1")
	host := m.options.Net.Host(81)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := c.Join(ctx, "a1", "agent", host, fmt.Sprintf("[mupdate]\nlisten = [\"%s:3905\"]\n"+
		"[mupdate.identities.murder]\nrole = \"backend\"\nservers = [%q]\npassword = %q\n"+
		"[mupdate.identities.cyrus]\nrole = \"admin\"\npassword = %q\n", host, be1.Server, m.Password(), m.Password())); err != nil {
		t.Fatal(err)
	}
	m.nodes = append(m.nodes, host+":3905")
	if err := be1.SetMupdate(host + ":3905"); err != nil {
		t.Fatal(err)
	}
	if err := be1.Restart(); err != nil {
		t.Fatal(err)
	}
	admin := signOn(t, be1, m.Admin())
	ok(t, admin, "CREATE user.u1")
	m.lives(t, "user.u1", be1)
	nodes := m.nodes
	for i, id := range c.Coordinators() {
		if err := c.Kill(id); err != nil {
			t.Fatal(err)
		}
		m.nodes = nil
		for _, addr := range nodes {
			if addr != c.Addr(id, "mupdate") {
				m.nodes = append(m.nodes, addr)
			}
		}
		// Not even the first command after the loss is refused.
		name := fmt.Sprintf("user.u1.f%d", i)
		began := time.Now()
		ok(t, admin, "CREATE %s", name)
		t.Logf("without %s: the first CREATE took %s", id, time.Since(began).Round(time.Millisecond))
		ok(t, admin, "SETACL %s u2 lrs", name)
		ok(t, admin, "RENAME %s %s-renamed", name, name)
		m.gone(t, name)
		m.lives(t, name+"-renamed", be1)
		if err := c.Start(id); err != nil {
			t.Fatal(err)
		}
		m.nodes = nodes
	}
	// The backend restarts beside its agent while the leader is away.
	leader := leaderOf(t, c)
	if err := c.Kill(leader); err != nil {
		t.Fatal(err)
	}
	if err := be1.Restart(); err != nil {
		t.Error(err)
	}
	if err := c.Start(leader); err != nil {
		t.Fatal(err)
	}
	// And the agent itself comes back with its copy.
	if err := c.Kill("a1"); err != nil {
		t.Fatal(err)
	}
	if err := c.Start("a1"); err != nil {
		t.Fatal(err)
	}
	m.lives(t, "user.u1", be1)
	m.push(t, be1)
}

// An agent without identities or a certificate accepts the registry's password, and backend check and doctor see the
// logins there.
func TestAgentAcceptsRegisteredPassword(t *testing.T) {
	t.Parallel()
	s := newRegistrySite(t)
	be2 := s.be2
	agent := be2.Host + ":3905"
	s.must(s.cluster.Join(t.Context(), "a2", "agent", be2.Host, fmt.Sprintf("[mupdate]\nlisten = [%q]\n", agent)))
	printed := s.output("backend", "add", be2.Server, "--host", be2.Host)
	printed = strings.Replace(printed, "allowplaintext: yes\n", "", 1) // configureFrom sets it
	s.configureFrom(strings.Replace(printed, "mupdate_server: 127.0.0.1:3905", "mupdate_server: "+agent, 1), be2.Server)
	if got := s.option("mupdate_server"); got != agent {
		t.Fatalf("backend add printed mupdate_server %s in a cluster with an agent", got)
	}
	s.must(be2.Start())
	s.wantPending(be2.Server, "")

	set := func(key, value string) {
		s.writeConf("imapd.conf", strings.Replace(s.imapdConf(), key+": "+s.option(key), key+": "+value, 1))
	}
	refused := func() {
		t.Helper()
		if _, err := be2.Exec("ctl_mboxlist", "-m", "-w"); err == nil {
			t.Fatal("the agent has accepted the login")
		}
	}
	reports := func(want bool, pattern string, args ...string) {
		t.Helper()
		eventually(t, func() error {
			out, err := s.cluster.Murderctl(t.Context(), "c1", args...)
			text := strings.Join(strings.Fields(fmt.Sprint(string(out), err)), " ")
			return unless(regexp.MustCompile(pattern).MatchString(text) == want, fmt.Sprintf("%q: want a match of %q to be %v:\n%s", args, pattern, want, text))
		})
	}
	check := []string{"backend", "check", be2.Server, "-o", "json"}
	works := func(mailbox string) {
		t.Helper()
		s.admin(be2, "CREATE "+mailbox)
		s.lives(t, mailbox, be2)
		reports(true, `logged in \w+ ago`, check...)
		reports(false, "MUPDATE login", "doctor")
	}
	works("user.u1")

	authname, old := s.option("mupdate_authname"), s.option("mupdate_password")
	rotated := strings.Fields(s.output("backend", "rotate-password", be2.Server))[1]
	works("user.u2")
	set("mupdate_password", rotated)
	s.must(be2.Restart())
	works("user.u3")

	set("mupdate_password", old)
	refused()
	reports(true, "was refused.*mupdate_password", check...)
	reports(true, "on a2: .*was refused.*mupdate_password", "doctor")

	set("mupdate_authname", "murder") // only in the coordinators' files
	refused()
	reports(true, "was refused.*murderctl backend add", check...)
	reports(true, "on a2: .*was refused.*murderctl backend add", "doctor")

	set("mupdate_password", rotated)
	set("mupdate_authname", authname)
	s.must(be2.Restart())
	works("user.u4")
}
