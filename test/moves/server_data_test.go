//go:build cyrus

package moves

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"murder/cluster/moves/move"
	"murder/internal/hostcall"
	"murder/internal/syncwatch"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// addDataAgent gives a server an agent that reaches sync-watch at a socket. The returned function starts sync-watch.
func addDataAgent(t *testing.T, c *harness.Cluster, n *cyrus.Node) (watch func() (stop func())) {
	id, socket := "a"+n.Name, filepath.Join(c.Dir, n.Name+".watch")
	c.Spawn = func(_ string, cmd *exec.Cmd) error {
		cmd.Env = append(cmd.Env, hostcall.SocketVariable+"="+socket)
		return cmd.Start()
	}
	noError(t, c.Join(t.Context(), id, "agent", n.Host, fmt.Sprintf("[mupdate]\nlisten = [%q]\n[replication]\nlisten = [%q]\n"+
		"[mupdate.identities.%s]\nrole = 'backend'\nservers = [%q]\npassword = 'labpass'\n", n.Addr(3906), n.Addr(2006), n.Name, n.Server)))
	c.Spawn = nil
	must[[]byte](t)(c.Murderctl(t.Context(), "c1", "node", "backends", id, n.Server))

	return func() func() {
		ctx, cancel := context.WithCancel(t.Context())
		master, ended := slices.Min(must[[]int](t)(n.Servers("master"))), make(chan struct{})
		go func() {
			defer close(ended)
			_ = syncwatch.Serve(ctx, master, socket, "0", slog.New(slog.NewTextHandler(t.Output(), nil)))
		}()
		stop := func() { cancel(); <-ended }
		t.Cleanup(stop)
		until(t, "sync-watch", func() bool { _, err := os.Stat(socket); return err == nil })
		return stop
	}
}

// installGlobal compiles a script in a directory below sievedir, as an administrator does.
func installGlobal(t *testing.T, n *cyrus.Node, name, text string) {
	t.Helper()
	path := filepath.Join(n.Dir(), "sieve", name)
	noError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	noError(t, os.WriteFile(path+".script", []byte(text), 0o644))
	noError(t, exec.Command("chown", "-R", "--reference", n.Dir()+"/conf", n.Dir()+"/sieve").Run())
	must[string](t)(n.Exec("sievec", path+".script", path+".bc"))
}

func awaitDenied(t *testing.T, n *cyrus.Node, want string) {
	t.Helper()
	pairAwait(t, "the deny list of "+n.Name, func() error {
		out, _ := n.Exec("cyr_deny", "-l") // it fails without a database
		_, entries, _ := strings.Cut(out, "\n")
		return pairCheck(strings.Join(strings.Fields(entries), " ") == want, out)
	})
}

func TestDenyListAndGlobalScriptsFollowTheUsers(t *testing.T) {
	t.Parallel()
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1},
		cyrus.Options{Users: []string{"jane", "kim"}, Conf: map[string][]string{"be2": {"userdeny_db: twoskip"}}})}
	s.active, s.standby = s.be1, s.be2
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE user.jane.first", "CREATE user.jane.second", "CREATE user.kim")
	const include = `require "include"; include :global "spam";`
	manageSieve(t, s.be1, "jane", fmt.Sprintf("PUTSCRIPT \"rules\" {%d+}\r\n%s", len(include), include), `SETACTIVE "rules"`, "LOGOUT")
	fileInto := func(folder string) string { return `require "fileinto"; fileinto "INBOX.` + folder + `";` }

	// The servers differ, as they can at an upgrade.
	installGlobal(t, s.be1, "global/spam", fileInto("first"))
	installGlobal(t, s.be2, "global/spam", "discard;")
	installGlobal(t, s.be2, "global/old", "keep;")
	s.exec(t, s.be1, "cyr_deny", "-s", "pop3", "-m", "-No POP", "--", "-ann")
	s.exec(t, s.be2, "cyr_deny", "-m", "Left", "bob")
	addDataAgent(t, s.Cluster, s.be1)()
	watch2 := addDataAgent(t, s.Cluster, s.be2)
	stop2 := watch2()
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		awaitDenied(t, n, "-ann pop3 -No POP bob * Left")
	}
	until(t, "a copy of the replica's script", func() bool {
		kept, _ := filepath.Glob(s.be2.Dir() + "/conf/murder/replaced/*/spam.script")
		return len(kept) == 1 && string(must[[]byte](t)(os.ReadFile(kept[0]))) == "discard;"
	})

	// A switchover carries the latest changes, and is refused while it cannot.
	until(t, "the end of the first merge", func() bool { _, err := os.Stat(s.be2.Dir() + "/conf/murder/agreed.json"); return err == nil })
	stop2()
	noError(t, os.Remove(s.be1.Dir()+"/sieve/global/old.script"))
	noError(t, os.Remove(s.be1.Dir()+"/sieve/global/old.bc"))
	s.exec(t, s.be1, "cyr_deny", "-a", "bob")
	s.exec(t, s.be1, "cyr_deny", "-m", "Suspended", "kim")
	s.refused(t, "murder-sync-watch.service does not respond", s.command("--yes")...)
	watch2()
	s.finish(t, s.start(t))
	if _, err := s.viaFrontend(t, "kim", "SELECT INBOX"); err == nil {
		t.Error("the switchover has lifted kim's entry")
	}
	s.deliver(t, "jane", "switched", 250)
	s.wantMail(t, "jane", "INBOX.first", "switched")
	awaitDenied(t, s.be2, "-ann pop3 -No POP kim * Suspended")
	if left, _ := filepath.Glob(s.be2.Dir() + "/sieve/global/old.*"); len(left) > 0 {
		t.Errorf("the removed script is left: %v", left)
	}
	s.finish(t, s.start(t))

	// A failover finds a new entry, and source without current bytecode.
	s.exec(t, s.be1, "cyr_deny", "-m", "Late", "lee")
	noError(t, os.Remove(s.be1.Dir()+"/sieve/global/spam.bc"))
	noError(t, os.WriteFile(s.be1.Dir()+"/sieve/global/spam.script", []byte(fileInto("second")), 0o644))
	pairAwait(t, "the edited script", func() error {
		_, err := os.Stat(s.be2.Dir() + "/sieve/global/spam.bc")
		text, _ := os.ReadFile(s.be2.Dir() + "/sieve/global/spam.script")
		return pairCheck(err != nil && string(text) == fileInto("second"), string(text))
	})
	s.awaitReplicated(t)
	awaitDenied(t, s.be2, "-ann pop3 -No POP kim * Suspended lee * Late")
	s.be1.Kill()
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.deliver(t, "jane", "failed-over", 250)
	s.wantMail(t, "jane", "INBOX.second", "failed-over")
}

func TestDomainScriptsAndFailedCopies(t *testing.T) {
	t.Parallel()
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{
		Conf: map[string][]string{"": {"virtdomains: userid", "defaultdomain: rig.test"}, "be2": {"fulldirhash: yes"}}})}
	s.active, s.standby = s.be1, s.be2
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	installGlobal(t, s.be1, "domain/e/example.net/global/spam", "keep;")
	blocker := s.be2.Dir() + "/sieve/global/broken.script"
	noError(t, os.MkdirAll(blocker, 0o755))
	addDataAgent(t, s.Cluster, s.be1)()
	addDataAgent(t, s.Cluster, s.be2)()

	s.wantDoctor(t, "cannot copy the cyr_deny entries", blocker)
	s.refused(t, blocker, s.command("--yes")...)
	noError(t, os.Remove(blocker))
	s.finish(t, s.start(t))

	// Cyrus's own hash of the domain is in the path of its quota files.
	s.as(t, s.be2, "cyrus", "SETQUOTA @example.net (STORAGE 100)")
	dirs, _ := filepath.Glob(s.be2.Dir() + "/conf/domain/*/example.net")
	if len(dirs) != 1 {
		t.Fatalf("the domain's directories: %v", dirs)
	}
	must[[]byte](t)(os.ReadFile(strings.Replace(dirs[0], "/conf/domain/", "/sieve/domain/", 1) + "/global/spam.bc"))
}

func TestMoveNeedsGlobalScriptsAndDenyEntry(t *testing.T) {
	t.Parallel()
	s := startCarrySite(t, cyrus.Options{Users: []string{}})
	user := s.add(t, "ann@example.net")
	s.activate(t, user, `require "include"; include :global "outer"; include :global :optional "nowhere";`)
	const outer = `require "include"; include :global "inner";`
	installGlobal(t, s.be1, "domain/e/example.net/global/outer", outer)
	installGlobal(t, s.be1, "global/inner", "keep;")
	addDataAgent(t, s.cluster, s.be1)()
	addDataAgent(t, s.cluster, s.be2)()

	wantText(t, s.move(t, user, move.StepFailed).Error, s.be2.Server+` lacks the global Sieve script "outer"`)
	installGlobal(t, s.be2, "global/outer", outer)
	wantText(t, s.finish(t, user, move.StepFailed, "retry", user).Error, `"inner"`)
	installGlobal(t, s.be2, "global/inner", "keep;")
	must[string](t)(s.be1.Exec("cyr_deny", "-s", "pop3", user))
	wantText(t, s.finish(t, user, move.StepFailed, "retry", user).Error, "cyr_deny -s pop3 -- "+user)
	must[string](t)(s.be2.Exec("cyr_deny", "-s", "pop3", user))
	s.finish(t, user, move.StepDone, "retry", user)
}
