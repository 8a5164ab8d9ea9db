//go:build cyrus

package moves

import (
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

	wantIn(t, s.follow(t, cyrusPage, "Export a user").on(t, s.be1), "jane</", "Sent</")
	dump := runShell(t, s.be1, "grep -a ^Subject: jane.dump")
	wantIn(t, dump, "erased-INBOX-mail", "erased-INBOX.Sent-mail")
	if strings.Contains(dump, "kept") {
		t.Errorf("the export has another user's mail: %s", dump)
	}

	p := s.follow(t, cyrusPage, "Erase a user")
	p.ctl(t, s.be1.Server)
	purge, check := p.take(t, 1), p.take(t, 1)
	s.awaitReplicated(t)
	wantIn(t, runShell(t, s.be1, check), "Sent", "Old")

	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		if left := runShell(t, n, purge+check); strings.Contains(left, "Examining") {
			t.Errorf("%s still has folders: %s", n.Name, left)
		}
	}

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
