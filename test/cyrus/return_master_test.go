//go:build cyrus

package cyrus

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// docs/guides/return-to-cyrus.md: a site without a standby loads the exported map into a new master.
func TestReturnToNewMaster(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Master: true})
	master := m.Node("mupdate")
	ok(t, signOn(t, m.Node("be1"), m.Admin()), "CREATE user.u1")
	ok(t, signOn(t, m.Node("be2"), m.Admin()), "CREATE user.u2")
	ok(t, m.login(t, "u2"), `CREATE "INBOX.with space"`)

	backup := filepath.Join(t.TempDir(), "map")
	_, saved := m.ours(t).Murderctl(t.Context(), "c1", "backup", "save", backup)
	_, exported := m.ours(t).Murderctl(t.Context(), "c1", "backup", "export", backup, "--format", "ctl_mboxlist", "--to", backup+".txt")
	text, read := os.ReadFile(backup + ".txt")
	stopped := master.Stop()
	_, loaded := master.ExecInput(string(text), "ctl_mboxlist", "-u", "-L")
	if err := errors.Join(saved, exported, read, stopped, loaded, master.Start()); err != nil {
		t.Fatal(err)
	}
	for _, be := range m.Backends() {
		if err := be.SetMupdate(master.Addr(MupdatePort)); err != nil {
			t.Fatal(err)
		}
		inStep(t, be)
	}
}
