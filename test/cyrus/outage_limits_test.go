//go:build cyrus

package cyrus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/internal/backendcheck"
	"murder/test/kit/harness"
)

// The frontend's idle connection takes the only lmtpd. That is no outage, and must defer no mail.
func TestLMTPAtMaxchildIsNoOutage(t *testing.T) {
	harness.Long(t)
	t.Parallel()
	m := newDocumented(t, 1, "--set", "f1/pop3.listen=[]")
	be := m.Node("be1")
	ok(t, signOn(t, be, m.Admin()), "CREATE user.u1")
	editFile(t, filepath.Join(be.dir, "cyrus.conf"), func(s string) string {
		return regexp.MustCompile(`( lmtp .*)maxchild=\d+`).ReplaceAllString(s, "${1}maxchild=1")
	})
	restartBackend(t, be)
	deliver := func() error {
		r := m.deliver(t, "u1", "test")
		return unless(r.Code == 250, fmt.Sprint(r))
	}
	healthy := func() error {
		problems := m.backendProblems(t)
		return unless(problems == "", problems)
	}
	eventually(t, healthy)
	eventually(t, deliver)
	for began := time.Now(); time.Since(began) < 6*time.Second; time.Sleep(250 * time.Millisecond) {
		if err := healthy(); err != nil {
			t.Fatalf("while idle: %v; delivery: %v", err, deliver())
		}
	}
	if err := deliver(); err != nil {
		t.Error(err)
	}
	if b := m.checkBackend(t, "c1"); b.Problems > 0 {
		t.Errorf("%+v", b.Results)
	}
}

// Only one of the frontends logs in regularly, so the other must test after its reload.
func TestReloadWithWrongPassword(t *testing.T) {
	t.Parallel()
	m := newDocumented(t, 1, "--frontends", "2")
	m.down = true
	be := m.Node("be1")
	ok(t, signOn(t, be, m.Admin()), "CREATE user.u1")
	awaitFirstChecks(t, be)
	setting := regexp.MustCompile(`(?s)(\[backends\.default\].*?password = )\S+`)
	for _, step := range []struct{ password, want string }{{"wrong", "on all frontends"}, {m.Password(), ""}} {
		for _, id := range []string{"f1", "f2"} {
			editFile(t, m.cluster.Env(strings.ToUpper(id)+"_CONFIG"), func(s string) string { return setting.ReplaceAllString(s, `${1}"`+step.password+`"`) })
			if err := m.cluster.Signal(id, syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
		}
		began := time.Now()
		eventuallyWithin(t, time.Minute, func() error {
			out, _ := m.cluster.Murderctl(t.Context(), "c1", "backend", "list") // its output is judged
			state := regexp.MustCompile(`(?:imap|lmtp) \w+ (on all frontends|on \S+)|$`).FindStringSubmatch(string(out))[1]
			return unless(strings.Contains(string(out), be.Server) && state == step.want, string(out))
		})
		t.Logf("%q after %v", step.want, time.Since(began))
	}
}

func (m *murder) testUnmountedSpool(t *testing.T) {
	be := m.Node("be1")
	check := func(want backendcheck.Status) {
		t.Helper()
		results := m.checkBackend(t, "f1").Results
		if !slices.ContainsFunc(results, func(r backendcheck.Result) bool { return r.Check == "spool" && r.Status == want }) {
			t.Fatalf("want %s for the spool: %+v", want, results)
		}
	}
	check(backendcheck.OK)
	s, spool := &site{murder: m, t: t}, filepath.Join(be.dir, "spool")
	s.reboot(be, func() error { return errors.Join(os.Rename(spool, spool+".away"), os.Mkdir(spool, 0o755)) })
	check(backendcheck.Problem)
	if problems := m.backendProblems(t); !strings.Contains(problems, "on partition default") {
		t.Errorf("doctor: %q", problems)
	}
	s.reboot(be, func() error { return errors.Join(os.RemoveAll(spool), os.Rename(spool+".away", spool)) })
	eventually(t, func() error {
		problems := m.backendProblems(t)
		return unless(problems == "", problems)
	})
}
