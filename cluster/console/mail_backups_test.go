package console

import (
	"testing"
	"time"

	"murder/cluster/admin"
)

func TestAgeOfMailBackups(t *testing.T) {
	t.Parallel()
	s, now := newSite(t, false), time.Now()
	saved := now.Add(-210 * time.Minute)
	s.status.Nodes = append(s.status.Nodes, admin.NodeStatus{ID: "c2", Role: "coordinator", MailBackups: []admin.MailBackup{
		{Node: "c2", Results: []admin.MailBackupResult{{Accounts: 2, Oldest: now}, {Accounts: 5, Oldest: saved}}}, {Node: "c3"}}})
	s.user = admin.UserStatus{User: "jane", Inbox: "user.jane", At: now, Backup: &admin.UserBackup{Saved: saved, Node: "c2", Problem: "cannot read <b>"}}

	wantAll(t, s.page("/"), "c2: 7 accounts, up to 3 h old", "c3: no backup yet")
	wantAll(t, s.page("/user?name=jane"), "<dt>Last backup</dt><dd>3 h ago, by c2; cannot read &lt;b&gt;</dd>")
}
