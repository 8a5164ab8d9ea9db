package fileplan

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func put(t *testing.T, path, content string, mode fs.FileMode) {
	t.Helper()
	must(t, os.WriteFile(path, []byte(content), mode))
	must(t, os.Chmod(path, mode))
}

func plan(t *testing.T, files ...File) *Plan {
	t.Helper()
	p, err := New("journal", files)
	must(t, err)
	return p
}

// tree describes everything in the working directory.
func tree(t *testing.T) map[string]string {
	found := map[string]string{}
	must(t, filepath.Walk(".", func(path string, info fs.FileInfo, err error) error {
		content, _ := os.ReadFile(path)
		found[path] = fmt.Sprintf("%v %s", info.Mode(), content)
		return err
	}))
	delete(found, ".")
	return found
}

func wantTree(t *testing.T, want map[string]string) {
	t.Helper()
	if d := cmp.Diff(want, tree(t)); d != "" {
		t.Fatal(d)
	}
}

func TestApplyAndCommit(t *testing.T) {
	t.Chdir(t.TempDir())
	put(t, "conf", "old", 0o640)
	put(t, "conf.before-murder", "older", 0o600)
	put(t, "key", "k", 0o644)
	must(t, os.Symlink("conf", "link"))
	files := []File{
		{Path: "link", Content: []byte("new")},
		{Path: "key", Content: []byte("k"), Mode: 0o640},
		{Path: "dir/secret", Content: []byte("s"), Secret: true},
	}

	must(t, plan(t, files...).Apply())
	p := plan(t, files...)
	if !p.Empty() || !p.Interrupted() || !p.Changes("link") || p.Changes("other") || len(p.Backups()) != 2 {
		t.Errorf("before Commit: %+v", p)
	}
	must(t, p.Commit())
	must(t, p.Restore())

	if p := plan(t, files...); !p.Empty() || p.Interrupted() || p.Diff() != "" {
		t.Errorf("after Commit: %+v", p)
	}
	wantTree(t, map[string]string{
		"link": "Lrwxrwxrwx new", "conf": "-rw-r----- new",
		"conf.before-murder": "-rw------- older", "conf.before-murder.2": "-rw-r----- old",
		"key": "-rw-r----- k", "key.before-murder": "-rw------- k",
		"dir": "drwxr-xr-x ", "dir/secret": "-rw------- s",
	})
}

func TestRestoreAfterInterruptions(t *testing.T) {
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 0))
		t.Chdir(t.TempDir())
		put(t, "a", "0", 0o644)
		put(t, "b", "", 0o400)
		must(t, os.Symlink(".", "here"))
		before := tree(t)

		for range 3 {
			var files []File
			for _, path := range []string{"a", "here/x/y/new", "b"} {
				files = append(files, File{Path: path, Content: fmt.Append(nil, r.IntN(3)), Mode: 0o640, Secret: r.IntN(2) == 0})
			}
			p := plan(t, files...)
			for _, c := range p.changes {
				if r.IntN(4) == 0 { // stopped between the journal and the file
					_, err := p.record(c)
					must(t, err)
					break
				}
				must(t, p.apply(c))
			}
			if r.IntN(2) == 0 { // stopped during Restore
				must(t, p.journal.Files[r.IntN(len(p.journal.Files))].restore())
			}
		}

		must(t, plan(t).Restore())
		wantTree(t, before)
	}
}

func TestOtherEditsAreKept(t *testing.T) {
	t.Chdir(t.TempDir())
	file := File{Path: "conf", Content: []byte("ours")}
	p := plan(t, file)
	put(t, "conf", "first", 0o644)
	if p.Apply() == nil {
		t.Fatal("a stale plan was applied")
	}

	must(t, plan(t, file).Apply())
	put(t, "conf", "second", 0o644)
	must(t, plan(t).Restore())
	wantTree(t, map[string]string{"conf": "-rw-r--r-- first", "conf.before-murder.2": "-rw-r--r-- second"})
}

func TestOwnerIsSetAndRestored(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	t.Chdir(t.TempDir())
	put(t, "conf", "old", 0o644)
	must(t, os.Chown("conf", 12, 34))

	p := plan(t, File{Path: "conf", Group: "root"})
	must(t, p.Apply())
	applied, _ := readState("conf")
	must(t, p.Restore())
	restored, _ := readState("conf")
	if applied != (state{true, "", 0o644, 12, 0}) || restored != (state{true, "old", 0o644, 12, 34}) {
		t.Errorf("applied %v, restored %v", applied, restored)
	}
}

func TestRefusedFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.Symlink("missing", "dangling"))
	for _, files := range [][]File{{{Path: "."}}, {{Path: "dangling"}}, {{Path: "a"}, {Path: "./a"}}, {{Path: "a", Group: "no such group"}}} {
		if _, err := New("journal", files); err == nil {
			t.Errorf("%v was accepted", files)
		}
	}
}

func TestDiff(t *testing.T) {
	t.Chdir(t.TempDir())
	const context = "# M\xfcller \x1b[2J\r\nsasl_pwcheck_method: auxprop\ntls_server_key: /k.pem\n"
	put(t, "conf", context+"proxy_password: one\nsql_passwd: two\n", 0o644)

	got := plan(t,
		File{Path: "conf", Content: []byte(context + "proxy_password: three\nsql_passwd: two\n"), Mode: 0o640},
		File{Path: "key", Content: []byte("four"), Secret: true}).Diff()
	want := `change conf, mode 0644 -> 0640
--- conf
+++ conf
@@ -1,5 +1,5 @@
 # M\xfcller \x1b[2J
 sasl_pwcheck_method: auxprop
 tls_server_key: /k.pem
-proxy_password: ********
+proxy_password: ******** (new)
 sql_passwd: ********
create key, mode 0600, secret content not shown
`
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}

func TestPasswordsAreMasked(t *testing.T) {
	for _, text := range []string{
		"LDAP_Password:hunter2", "# sasl_ldapdb_pw: hunter2\r\n", "be1_password: a\\\n hunter2\n", "be1_pa\\\nssword: \\\r\nhunter2\n",
		`token = "hunter2"`, "ldap_uri: ldap://me:hunter2@host/", `news cmd="fetchnews -a me -p hunter2 peer"`,
		"sql_database: host=db password=hunter2", "key_file: /a # passphrase: hunter2", "sql_passwd: \xff hunter2",
	} {
		got := string(mask(text, ""))
		if strings.Contains(got, "hunter2") || strings.Count(got, "\n") != strings.Count(text, "\n") {
			t.Errorf("%q is shown as %q", text, got)
		}
	}
}
