//go:build cyrus

package backups

import (
	"path/filepath"
	"testing"

	"murder/test/cyrus"
)

// The default domain has another jane.doe. Cyrus reports no immediate deletion, so the map keeps a deleted folder's record.
func TestRestoreWithVirtualDomainsAndImmediateDeletion(t *testing.T) {
	t.Parallel()
	const jane, namesake = "jane.doe@x.test", "jane.doe"
	s := startSite(t, siteOptions{
		Settings: []string{"namespace.virtdomains=true", "namespace.defaultdomain=rig.test"},
		Cyrus: cyrus.Options{Unix: true, Conf: map[string][]string{"": {
			"virtdomains: userid", "defaultdomain: rig.test", "conversations: yes", "expunge_mode: immediate", "delete_mode: immediate"}}},
	})
	s.as(t, s.be1, "cyrus", "CREATE user/"+jane, "CREATE user/"+namesake, "CREATE user/jane.doe/v1.2@x.test second", "CREATE user/bob")
	s.deliver(t, "filed", 500, jane)
	s.deliver(t, "forwarded", 500, "bob")
	s.as(t, s.be1, jane, "SELECT INBOX", "MOVE 1 v1.2")
	s.backUp(t)
	s.as(t, s.be1, jane, "DELETE v1.2")

	export := []string{"mailbox", "export", "user/jane.doe/v1.2@x.test", "--to", filepath.Join(t.TempDir(), "export")}
	wantText(t, s.ctl(t, append(export, s.direct()...)...), "x.test!user.jane^doe.v1^2")

	wantText(t, s.restore(t, "user/jane.doe/v1.2@x.test"), "restored 1 message ")
	s.wantMessages(t, s.be1, jane, "v1.2", 1)
	wantText(t, s.ctl(t, "mailbox", "show", "user/jane.doe/v1.2@x.test"), "!second")
	wantText(t, s.as(t, s.be1, jane, "GETMETADATA v1.2 /shared/vendor/cmu/cyrus-imapd/partition"), `"second"`)

	s.restore(t, "bob", "--into", "user/jane.doe/Bob@x.test")
	s.wantMessages(t, s.be1, jane, "Bob", 1)
	wantText(t, s.refusedRestore(t, "bob", "--into", "user/jane.doe/Bob@mistyped.test"), "neither a mail folder")

	wantText(t, s.restore(t, "bob", "--into", "user/jane.doe/bob@home@rig.test"), "restored 1 message ")
	wantText(t, s.ctl(t, "mailbox", "show", "user.jane^doe.bob@home"), s.be1.Server)
}

func TestRunNamesTheCommandForAnUnreportedDeletion(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Cyrus: cyrus.Options{Conf: map[string][]string{"": {"delete_mode: immediate"}}}})
	s.as(t, s.be1, "cyrus", "CREATE user.u1", "CREATE user.u1.old")
	s.backUp(t)
	s.as(t, s.be1, "u1", "DELETE INBOX.old")

	wantText(t, s.fails(t, "backup", "mail", "run"), "user.u1.old", "murderctl backend reconcile")
	s.ctl(t, "backend", "reconcile")
	s.backUp(t)
}
