//go:build cyrus

package delivery

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
)

// Postfix has every parameter that its example files name. It says so only when it is asked.
func TestPostfixParameters(t *testing.T) {
	t.Parallel()
	cyrus.Require(t, "postconf")
	warnings := func(extra string) string {
		dir := t.TempDir()
		for _, name := range []string{"main.cf", "master.cf"} {
			text, err := os.ReadFile("../../deploy/postfix/" + name)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, name), []byte(string(text)+extra), 0o644); err != nil {
				t.Fatal(err)
			}
			extra = ""
		}
		out := must(t, "postconf", "-c", dir, "-n") + must(t, "postconf", "-c", dir, "-P") + must(t, "postconf", "-c", dir, "-M")
		if !strings.Contains(out, "murder/unix/syslog_name") {
			t.Fatalf("postconf has not read master.cf:\n%s", out)
		}
		return strings.Join(linesWith(out, "warning:"), "\n")
	}
	if w := warnings(""); w != "" {
		t.Error(w)
	}
	if w := warnings("murder_no_such_thing = yes\n"); !strings.Contains(w, "murder_no_such_thing") {
		t.Errorf("an unknown parameter goes unnoticed: %q", w)
	}
}

func linesWith(text, part string) (found []string) {
	for line := range strings.Lines(text) {
		if strings.Contains(line, part) {
			found = append(found, strings.TrimSpace(line))
		}
	}
	return found
}
