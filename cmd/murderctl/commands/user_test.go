package commands

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/auth"
)

// A password may come from a file that an editor has saved, and a name as people write it.
func TestUserAdd(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	for _, stdin := range []string{"geheim\n", "geheim", "\uFEFFgeheim\r\n", "\xff\xfeg\x00e\x00h\x00e\x00i\x00m\x00\r\x00\n\x00"} {
		if code, _, stderr := ctlRun(t, stdin, "user", "--file", file, "add", " Karla"); code != 0 {
			t.Fatalf("%q: %s", stdin, stderr)
		}
		users, err := auth.OpenFile(file, canonical(file), nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := users.Verify(t.Context(), "karla", "geheim", auth.Conn{}); err != nil {
			t.Errorf("%q: %v", stdin, err)
		}
	}
	if _, stdout, _ := ctlRun(t, "", "user", "--file", file, "list", "-o", "plain"); strings.Count(stdout, "Karla") != 1 {
		t.Errorf("one user, several lines:\n%s", stdout)
	}
	if code, _, stderr := ctlRun(t, "", "user", "--file", file+"s", "list"); code != 1 || strings.Contains(stderr, "murderd running") {
		t.Errorf("no such file: %d %s", code, stderr)
	}
	if code, _, stderr := ctlRun(t, "x\n", "user", "--file", file, "add", "kar/la"); code == 0 || !strings.Contains(stderr, "could never log in") {
		t.Errorf("a name that cannot log in: %d %s", code, stderr)
	}
	if code, _, stderr := ctlRun(t, "", "user", "--file", file, "remove", "KARLA"); code != 0 {
		t.Error(stderr)
	}
	if err := os.WriteFile(file, []byte("karla:{ROT13}trurvz\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, stdout, stderr := ctlRun(t, "", "user", "--file", file, "list", "-o", "plain"); !strings.Contains(stdout, "karla") || !strings.Contains(stderr, "users:1: user karla: unknown password scheme") {
		t.Errorf("nobody hears that karla cannot log in: %s%s", stdout, stderr)
	}
}

// App passwords are kept for a user, however his name is written.
func TestAppPasswords(t *testing.T) {
	dir := t.TempDir()
	app := func(args ...string) (int, string, string) {
		return ctlRun(t, "", append([]string{"user", "app-password", "--file", filepath.Join(dir, "apps")}, args...)...)
	}
	if code, _, stderr := app("add", "CAROL", "--label", "phone"); code != 0 {
		t.Fatal(stderr)
	}
	if code, _, stderr := app("add", "carol", "--label", "phone"); code == 0 || !strings.Contains(stderr, `already has an app password "phone"`) {
		t.Errorf("twice: %d %s", code, stderr)
	}
	if code, _, stderr := app("add", "car/ol", "--label", "phone"); code == 0 || !strings.Contains(stderr, "could never log in") {
		t.Errorf("no user name: %d %s", code, stderr)
	}
	if _, stdout, _ := app("list", "carol", "-o", "plain"); !strings.Contains(stdout, "phone") {
		t.Errorf("not listed: %s", stdout)
	}
	if code, _, stderr := app("remove", "Carol", "phone"); code != 0 {
		t.Errorf("not removed: %s", stderr)
	}
	dir = filepath.Join(dir, "nowhere")
	want := "there is no directory " + dir + ": create it, or specify the frontend's users file with --file"
	if code, _, stderr := app("add", "carol", "--label", "phone"); code == 0 || !strings.Contains(stderr, want) {
		t.Errorf("no directory: %d %s", code, stderr)
	}
	if code, _, stderr := ctlRun(t, "x\n", "user", "--file", filepath.Join(dir, "users"), "add", "carol"); code == 0 || !strings.Contains(stderr, want) {
		t.Errorf("no directory for users: %d %s", code, stderr)
	}
}

func TestUserAddSaysWhatItReplaced(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	for _, c := range []struct{ args, want string }{
		{"add anna --admin --groups staff,board", ""},
		{"add Anna --groups staff", "replaced the existing user anna: new password; removed group board, @admin (murderctl user passwd changes only the password)\n"},
		{"add anna --groups staff", "replaced the existing user Anna: new password\n"},
	} {
		if code, _, stderr := ctlRun(t, "pw\n", append([]string{"user", "--file", file}, strings.Fields(c.args)...)...); code != 0 || stderr != c.want {
			t.Errorf("%s: exit %d: %q", c.args, code, stderr)
		}
	}
}

func TestUserPasswdKeepsTheRestOfTheLine(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	for _, rest := range []string{"", ":staff,@admin", ":19000:0:99999:7::19500:", ":1000:1000::::nologin allow_nets=2001:db8::/32"} {
		if err := os.WriteFile(file, []byte("anna:{PLAIN}old"+rest+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		code, _, stderr := ctlRun(t, "new\n", "user", "--file", file, "passwd", "ANNA", "--form", "plain")
		if text, err := os.ReadFile(file); code != 0 || err != nil || string(text) != "anna:{PLAIN}new"+rest+"\n" {
			t.Errorf("exit %d: %s%q %v", code, stderr, text, err)
		}
	}
}
