//go:build cyrus

package cyrus

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"murder/internal/backendcheck"
)

func TestCheckFindsMissingParts(t *testing.T) {
	t.Parallel()
	m := newDocumented(t, 1, "--set", "f1/pop3.listen=[]")
	ok(t, signOn(t, m.Node("be1"), m.Admin()), "CREATE user.u1")
	_ = t.Run("spool", m.testUnmountedSpool) && t.Run("idled", m.testMissingIdled)
}

func (m *murder) testMissingIdled(t *testing.T) {
	be := m.Node("be1")
	check := func(want backendcheck.Status, advice string) {
		t.Helper()
		results := m.checkBackend(t, "c1").Results
		if !slices.ContainsFunc(results, func(r backendcheck.Result) bool {
			return r.Check == "idled" && r.Status == want && strings.Contains(r.Advice(), advice)
		}) {
			t.Fatalf("want idled to be %s with %q: %+v", want, advice, results)
		}
	}
	check(backendcheck.OK, "")

	editFile(t, filepath.Join(be.dir, "cyrus.conf"), func(s string) string { return regexp.MustCompile(`(?m)^ *idled .*\n`).ReplaceAllString(s, "") })
	restartBackend(t, be)
	check(backendcheck.Notice, `cmd="idled"`)

	setOptions(t, be, "imapidlepoll: 0")
	restartBackend(t, be)
	check(backendcheck.Notice, "imapidlepoll: 60")

	if names, err := signOn(t, be, m.Admin()).List("*"); err != nil || len(names) != 1 {
		t.Errorf("mailboxes after the checks: %q, %v", names, err)
	}
	inStep(t, be)
}

// With murder-push, Cyrus starts while no coordinator is up, and reports its mailboxes when one is.
func TestBackgroundPush(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Backends: 1, BackgroundPush: true})
	be := m.Node("be1")
	restartWith := func(server string) {
		if err := be.SetMupdate(server); err != nil {
			t.Fatal(err)
		}
		restartBackend(t, be)
	}
	coordinators := be.mupdate()
	restartWith(be.Addr(MupdatePort))
	ok(t, signOn(t, be, m.Admin()), "LOCALCREATE user.u1")

	restartWith(coordinators)
	eventually(t, func() error { return unless(len(m.rows(t, m.nodes[0], "")) == 1, "user.u1 is not in the map") })
}
