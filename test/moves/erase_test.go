//go:build cyrus

package moves

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
)

const cyrusPage = "../../docs/guides/cyrus.md"

// The other user's name begins with jane's, and she has a deleted folder of her own.
func TestManualExportsAndErasesAUser(t *testing.T) {
	t.Parallel()
	s := startBackupSite(t)
	for user, id := range map[string]string{"jane": "erased", "janet": "kept"} {
		s.as(t, s.be1, "cyrus", "CREATE user."+user, "CREATE user."+user+".Sent", "CREATE user."+user+".Old")
		for _, folder := range []string{"INBOX", "INBOX.Sent", "INBOX.Old"} {
			s.file(t, s.be1, user, folder, id+"-"+folder+"-mail")
		}
		s.awaitReplicated(t)
		s.as(t, s.be1, user, "DELETE INBOX.Old")
	}

	dir := filepath.Join(t.TempDir(), "jane")
	export := strings.Replace(s.follow(t, cyrusPage, "Export a user").take(t, 1), "/var/tmp/jane", dir, 1)
	t.Log(string(must[[]byte](t)(s.Murderctl(t.Context(), s.at, strings.Fields(export)[1:]...))))
	exported := string(must[[]byte](t)(exec.Command("grep", "-rah", "^Subject:", dir).Output()))
	wantIn(t, exported, "erased-INBOX-mail", "erased-INBOX.Sent-mail")
	if strings.Contains(exported, "kept") || strings.Contains(exported, "Old") {
		t.Errorf("the export has another user's mail, or deleted mail: %s", exported)
	}

	p := s.follow(t, cyrusPage, "Erase a user")
	p.ctl(t, "nothing was done", s.be1.Server, s.be2.Server, "DELETED.user.jane.Old")
	p.ctl(t)

	s.awaitDelivery(t, "janet", "afterwards")
	s.awaitReplicated(t)
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		stored := runShell(t, n, "grep -rah ^Subject: /var/spool/cyrus/")
		wantIn(t, stored, "kept-INBOX-mail", "kept-INBOX.Old-mail", "afterwards")
		if strings.Contains(stored, "erased") {
			t.Errorf("%s still has jane's mail: %s", n.Name, stored)
		}
	}
}
