//go:build cyrus

package backups

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/manual"
)

// TestGuideRecoversMailWithPlainTools types the guide's commands, for a message in a pack and for a large one.
func TestGuideRecoversMailWithPlainTools(t *testing.T) {
	t.Parallel()
	cyrus.Require(t, "age", "zstd", "jq")
	s := startSite(t, siteOptions{})
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE user.ben")
	s.deliver(t, "small-mail", 1000, "jane")
	s.deliver(t, "other-mail", 1000, "ben")
	s.backUp(t)
	s.deliver(t, "large-mail", 300<<10, "jane")
	s.backUp(t)

	page := must[*manual.Page](t)(manual.Read("../../docs/guides/backups.md"))
	script := must[string](t)(page.Take("Recover mail without murder"))
	home := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", strings.ReplaceAll(script, "/etc/murder/backup.key", s.keyFile))
	cmd.Dir, cmd.Env = s.repository, append(os.Environ(), "HOME="+home)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	files := must[[]string](t)(filepath.Glob(filepath.Join(home, "jane", "*.eml")))
	var mail strings.Builder
	for _, file := range files {
		mail.Write(must[[]byte](t)(os.ReadFile(file)))
	}
	if len(files) != 2 || mail.Len() < 300<<10 || !strings.Contains(mail.String(), "small-mail") || !strings.Contains(mail.String(), "large-mail") {
		t.Errorf("want jane's two messages, got %d bytes in %q", mail.Len(), files)
	}
}
