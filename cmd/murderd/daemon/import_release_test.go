package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestImportOfOldCyrus(t *testing.T) {
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "conf")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	frontend, master := file("mupdate_server: m\n"), file("admins: murder\n")
	backend := file("mupdate_server: m\nproxyservers: murder\nservername: be1\nmupdate_authname: be1\nmupdate_password: sesame\n")
	both := file("SERVICES {\n imap cmd=\"proxyd\" listen=\"143\"\n mupdate cmd=\"mupdate -m\" listen=\"3905\"\n}\n")

	for _, tc := range []struct {
		args []string
		want string
	}{
		{[]string{frontend, "--cyrus-version", "2.4"}, "altnamespace = false\nunixhierarchysep = false\n"},
		{[]string{file("mupdate_server: m\naltnamespace: 1\n"), "--cyrus-version", "v2.5.17"}, "altnamespace = true and unixhierarchysep = false"},
		{[]string{frontend, "--cyrus-version", "3.0"}, "altnamespace = true and unixhierarchysep = true"},
		{[]string{frontend}, "use --cyrus-version"},
		{[]string{frontend, "--cyrus-version", "old"}, "not a version"},
		{[]string{backend, "--cyrus-version", "3.0"}, "Cyrus 3.0 is older than 3.2"},
		{[]string{master, "--backend", backend + "=2.4"}, "Cyrus 2.4 is older than 3.2"},
		{[]string{master, "--cyrus-conf", both, "--backend", backend + "=2.4"}, "folders could get other names"},
	} {
		var out strings.Builder
		root := newRoot()
		root.SetOut(&out)
		root.SetErr(&out)
		root.SetArgs(append([]string{"config", "import", "--imapd-conf"}, tc.args...))

		err := root.Execute()
		if got := fmt.Sprint(out.String(), err); !strings.Contains(got, tc.want) {
			t.Errorf("%q: no %q in:\n%s", tc.args, tc.want, got)
		}
	}
}
