package process

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	api "murder/cluster/admin"
	"murder/test/kit/harness"
	"murder/test/kit/mupdateline"
)

const typedSecret = "hunter2-typed"

// operated is a cluster that the operator "oncall" works on.
type operated struct {
	*harness.Cluster
	t *testing.T
}

func (o operated) run(node string, code int, args ...string) string {
	o.t.Helper()
	cmd := exec.CommandContext(o.t.Context(), filepath.Join(filepath.Dir(binary(o.t)), "murderctl"),
		append([]string{"--addr", o.Env(strings.ToUpper(node) + "_ADMIN"), "--timeout", "20s"}, args...)...)
	cmd.Env = append(os.Environ(), "MURDER_OPERATOR=oncall")
	cmd.Stdin = strings.NewReader(typedSecret + "\n")
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		o.t.Fatalf("%q: %v, want exit %d: %s", args, err, code, out)
	}
	return string(out)
}

func (o operated) want(text string, parts ...string) {
	o.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			o.t.Errorf("%q is not in:\n%s", part, text)
		}
	}
}

// awaitEvents waits until a node lists events that begin with each of the texts, as "BY NODE RESULT: SUBJECT TEXT".
func (o operated) awaitEvents(node, kind string, texts ...string) {
	o.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		var list api.EventList
		err := o.MurderctlJSON(o.t.Context(), node, &list, "events", "--kind", kind)
		var lines []string
		for _, e := range list.Events {
			lines = append(lines, fmt.Sprintf("%s %s %s: %s %s", e.By, e.Nodes[0], e.Result, e.Subject, e.Text))
		}
		missing := slices.DeleteFunc(slices.Clone(texts), func(text string) bool {
			return slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, text) })
		})
		if len(missing) == 0 {
			return
		}
		if time.Now().After(deadline) {
			o.t.Fatalf("%s does not list %q (%v):\n%s", node, missing, err, strings.Join(lines, "\n"))
		}
	}
}

func (o operated) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o operated) activate(name, location, acl string) error {
	m, err := mupdateline.Login(o.Addr("c1", "mupdate"), admin, password)
	o.must(err)
	defer m.Close()
	_, err = m.Do("ACTIVATE", name, location, acl)
	return err
}

// changeWithoutTheAPI makes the changes that no route carries out, and returns the records to expect.
func (o operated) changeWithoutTheAPI() []string {
	users, apps := filepath.Join(o.t.TempDir(), "users"), filepath.Join(o.t.TempDir(), "apps")
	o.must(o.Signal("f1", syscall.SIGHUP))
	o.run("f1", 0, "user", "add", "kim", "--admin", "-f", users)
	o.run("f1", 0, "user", "passwd", "kim", "--form", "plain", "-f", users)
	o.run("f1", 0, "user", "remove", "kim", "-f", users)
	o.run("f1", 0, "user", "app-password", "add", "kim", "--label", "phone", "-f", apps)
	o.run("f1", 0, "user", "app-password", "remove", "kim", "phone", "-f", apps)
	o.run("c1", 1, "backend", "resync", "b1", "--exec", "echo "+typedSecret+"; false", "--yes")
	events := o.run("c1", 0, "events", "--kind", "admin")
	if strings.Contains(events+o.Logs(10000), typedSecret) || strings.Contains(events, "was to be added") {
		o.t.Errorf("a secret was recorded, or a result was not:\n%s", events)
	}
	o.want(events, "was promoted to voter", "was admitted (role frontend")
	return []string{"unknown f1 ok: the configuration of f1 was reloaded", "oncall c1 failed: b1 could not be resynced",
		"oncall f1 ok: kim was added to the users file (admin, file /", "oncall f1 ok: kim was given a new password", "oncall f1 ok: kim was removed",
		"oncall f1 ok: an app password of kim was created (label phone", "oncall f1 ok: an app password of kim was revoked"}
}

func TestAuditLogSurvives(t *testing.T) {
	t.Parallel()
	o := operated{harness.Start(t, harness.Options{Args: []string{"--demo-backends", "0"}}), t}
	empty, full := filepath.Join(t.TempDir(), "empty"), filepath.Join(t.TempDir(), "full")
	o.run("c1", 0, "backup", "save", empty)
	o.must(o.activate("user.a", "b1!p", "a\tl\t"))
	added := o.run("c1", 0, "backend", "add", "be7.example.org", "--mupdate-server", "c.example.org")
	o.run("c1", 0, "backend", "cordon", "BE7")
	o.run("c1", 1, "backend", "add", "be7.example.org.")
	o.run("f1", 0, "user", "lock", "a", "--reason", "phished")
	o.run("f1", 0, "backup", "restore", empty, "--yes")
	o.run("c1", 0, "mailbox", "list", "--consistent") // c1 has applied the restore
	o.want(o.run("c1", 0, "mailbox", "history", "user.a"), "oncall on f1")
	records := []string{
		"oncall c1 ok: a backup was downloaded", "oncall c1 ok: be7.example.org was registered", "oncall c1 ok: be7.example.org was changed (drain)",
		"oncall c1 failed: be7.example.org. could not be registered", "oncall f1 ok: a was locked (reason phished)",
		"oncall f1 ok: the map was restored from a backup (deletes 1)",
	}
	records = append(records, o.changeWithoutTheAPI()...)
	o.awaitEvents("c2", "admin", records...)
	_, secret, _ := strings.Cut(added, "mupdate_password: ")
	secret, _, _ = strings.Cut(secret, "\n")
	if events := o.run("c2", 0, "events", "-o", "json"); secret == "" || strings.Contains(events+o.Logs(10000), secret) {
		t.Errorf("the password %q is in the events or in a log", secret)
	}
	o.want(o.run("c2", 0, "events", "--by", "oncall"), "admin socket as ", "is registered already")
	o.want(o.Logs(10000), "was restored from a backup")

	// Without a quorum, and with a restart of the only witness before it returns.
	o.must(o.Kill("c2"))
	o.must(o.Kill("c3"))
	const lost = " c1 : c1 lost contact with a quorum"
	o.awaitEvents("c1", "node", lost)
	o.run("c1", 0, "node", "allow-shrink")
	o.want(o.run("c1", 0, "mailbox", "show", "user.a", "--timeout", "5s"), "may be out of date", "it was deleted")
	o.must(o.Kill("c1"))
	o.must(o.Kill("f1"))
	o.must(o.StartAll(o.Nodes()))
	records = append(records, "oncall c1 ok: the next MUPDATE dump was allowed to shrink")
	o.awaitEvents("c3", "admin", records...)
	o.awaitEvents("c3", "node", lost)

	// The cluster is lost, and a new one takes its place.
	o.run("c3", 0, "backup", "save", full)
	next := operated{harness.Start(t, harness.Options{Coordinators: 1, Args: []string{"--demo-backends", "0"}}), t}
	next.want(next.run("c1", 0, "backup", "restore", full, "--yes"), "1 user will be locked again")
	next.awaitEvents("f1", "admin", records[:len(records)-1]...)
	next.want(next.run("f1", 0, "user", "locks"), "phished")
}

func TestNamesAsTypedAndAsText(t *testing.T) {
	t.Parallel()
	o := operated{harness.Start(t, harness.Options{Coordinators: 1, Args: []string{"--demo-backends", "0"}}), t}
	const odd = "odd\u009b2J\u202e"
	for _, name := range []string{"user.jane", "user.jane.Entw&APw-rfe", "--force", odd} {
		o.must(o.activate(name, "be2.example.org!p", "jane\x1b[2J\tl\t"))
	}
	for _, name := range []string{"--force", odd} {
		if o.activate(name, "be3.example.org!p", "") == nil {
			t.Fatal("the claim was not refused")
		}
	}
	for _, typed := range []string{"BE2.EXAMPLE.ORG", "be2.example.org.", "be2"} {
		o.want(o.run("c1", 0, "mailbox", "list", "--server", typed), "user.jane")
	}
	for _, typed := range []string{"user.jane.Entwürfe", "user/jane/Entwürfe"} {
		o.want(o.run("c1", 0, "mailbox", "show", typed), "Entw&APw-rfe")
		o.want(o.run("c1", 0, "mailbox", "list", typed+"*"), "Entw&APw-rfe")
	}
	o.want(o.run("c1", 0, "mailbox", "list", "--server", "be9"), `there is no backend "be9"`, "no mailboxes found")
	o.want(o.run("c1", 0, "mailbox", "search", "nothing"), "no users or shared folders found")
	o.want(o.run("c1", 0, "events", "--name", "nothing"), "no events found")
	o.want(o.run("c1", 1, "mailbox", "show"), "usage: murderctl mailbox show MAILBOX")
	o.want(o.run("c1", 1, "mailbox", "remove-record", "jane"), "no mailbox")
	o.want(o.run("c1", 1, "backend", "remove", "be2"), "be2.example.org still holds 4 mailboxes")
	o.want(o.run("c1", 0, "cluster", "finalize", "--plan"), "nothing to do")

	doctor := o.run("c1", 1, "doctor")
	o.want(doctor, "murderctl mailbox resolve --holder be2.example.org -- --force", "claimed 1 time by", `odd\u009b2J\u202e`)
	for _, text := range []string{doctor, o.run("c1", 0, "mailbox", "list"), o.run("c1", 0, "mailbox", "list", "-o", "plain"), o.run("c1", 0, "mailbox", "show", odd),
		o.run("c1", 0, "events"), o.run("c1", 0, "mailbox", "conflicts"), o.run("c1", 1, "mailbox", "remove-record", odd)} {
		if strings.ContainsAny(text, "\x1b\u009b\u202e") {
			t.Errorf("a terminal would act on %q", text)
		}
	}
	o.want(o.run("c1", 0, "mailbox", "resolve", "--holder", "BE3", "--force", "--yes", "--", "--force"), "be3.example.org")
}
