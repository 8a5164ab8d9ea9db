//go:build cyrus

package cyrus

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/test/kit/harness"
)

// be1 gets autocreate and a read-only index, be2 stops offering POP3 a usable mechanism, and be3 begins to refuse
// ManageSieve logins. No client connects.
func TestRoutineLoginsOfAnIdleSite(t *testing.T) {
	harness.Long(t)
	t.Parallel()
	m := newDocumented(t, 3, "--frontends", "2")
	m.down = true
	o := &onCall{murder: m, t: t}
	configure := func(name, line string) {
		setOptions(t, m.Node(name), line)
		if err := m.Node(name).Reload(); err != nil {
			t.Fatal(err)
		}
	}
	for i, n := range m.Backends() {
		ok(t, signOn(t, n, m.Admin()), "CREATE user.u%d", i+1)
	}
	for _, n := range m.Backends() {
		awaitFirstChecks(t, n)
	}

	be1 := m.Node("be1")
	dir, err := be1.Exec("mbpath", "-m", "user.u1")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(strings.TrimSpace(dir), "cyrus.index"), 0o400); err != nil {
		t.Fatal(err)
	}
	began, logged := time.Now(), len(be1.Log())
	configure("be1", "autocreate_quota: 0")
	configure("be2", "pop3_sasl_mech_list: LOGIN")
	configure("be3", "sieve_proxyservers: other")
	for _, svc := range []string{"sieve", "pop3"} {
		eventuallyWithin(t, time.Minute-time.Since(began), func() error {
			out, _ := o.run("c1", "backend", "list")
			return unless(strings.Contains(out, svc+" misconfigured on all frontends"), out)
		})
		t.Logf("%s: reported after %v", svc, time.Since(began))
	}
	out, _ := o.run("c1", "doctor")
	t.Log(out)
	if !strings.Contains(out, "pop3_sasl_mech_list: PLAIN") || !strings.Contains(out, "sieve_proxyservers: ") {
		t.Error("doctor does not name the options")
	}

	configure("be2", "pop3_sasl_mech_list: LOGIN PLAIN")
	configure("be3", "sieve_proxyservers: other murder")
	eventuallyWithin(t, time.Minute, func() error {
		out, _ := o.run("c1", "backend", "list")
		return unless(!strings.Contains(out, "misconfigured"), out)
	})

	eventuallyWithin(t, time.Minute, func() error {
		out, _ := o.run("c1", "doctor")
		return unless(strings.Contains(out, "are read-only"), out)
	})
	log := strings.Join(be1.Log()[logged:], "\n")
	if strings.Contains(log, "INBOX failed") || strings.Contains(log, "successfully created") {
		t.Errorf("the routine logins have triggered autocreate:\n%s", log)
	}
}
