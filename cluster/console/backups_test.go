package console

import (
	"regexp"
	"strings"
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

func TestBackupsThatAreNotScheduled(t *testing.T) {
	t.Parallel()
	for unset, want := range map[bool][2]string{true: {"none is scheduled", "c1 not scheduled"}, false: {"none is known", "c1 none yet"}} {
		s := newSite(t, false)
		s.status.Nodes[0].NoBackup, s.status.Nodes[1].NoBackup = unset, true
		wantAll(t, s.text("/"), "Map backup"+want[0], "Mail backupnone is scheduled")
		wantAll(t, s.text("/backups"), "The mail is not backed up.", want[1])
	}
}

// siteWithBackups has saved b1 and b2, but not b3.
func siteWithBackups(t *testing.T) *site {
	s := newSite(t, false)
	s.backends = []admin.Backend{backend("b1", 2), backend("b2", 5), backend("b3", 1), backend("replica", 0)}
	s.status.Nodes[0].Backup = s.now.Add(-20 * time.Minute)
	s.status.Nodes[0].MailBackups = []admin.MailBackup{{Node: "c1", Repository: "/srv/<b>", Every: 24 * time.Hour, Results: []admin.MailBackupResult{
		{Backend: "b1", Accounts: 2, Oldest: s.now.Add(-3 * time.Hour)}, {Backend: "b2", Accounts: 5, Oldest: s.now.Add(-30 * time.Hour)}}}}
	return s
}

func TestHeadlineOfBackups(t *testing.T) {
	t.Parallel()
	late := func(backends ...string) func(*site) {
		return func(s *site) {
			for _, b := range backends {
				s.findings = append(s.findings, admin.Finding{Urgency: admin.UrgencyToday, Kind: "mail-backup", Subject: b, Title: b + " is late"})
			}
		}
	}
	for want, change := range map[string]func(*site){
		"No backup is late or failing.":        func(s *site) { s.findings = []admin.Finding{{Urgency: admin.UrgencyNow, Kind: "disk"}} },
		"No mail has been saved yet.":          func(s *site) { s.status.Nodes[0].MailBackups[0].Results = nil },
		"b2 is late.":                          late("b2"),
		"The mail backups have 4 problems.":    late("b1", "b2", "b3", "b4"),
		"The state of the backups is unknown.": func(s *site) { s.status.Nodes[0] = admin.NodeStatus{ID: "c1", Role: "coordinator", Error: "timeout"} },
	} {
		s := siteWithBackups(t)
		change(s)
		wantAll(t, s.page("/backups"), "<h1>"+want+"</h1>")
	}
}

func TestBackupsOfEachBackend(t *testing.T) {
	t.Parallel()
	s := siteWithBackups(t)
	s.status.Nodes = append(s.status.Nodes, admin.NodeStatus{ID: "c2", Role: "coordinator", Error: "timeout"})
	s.findings = []admin.Finding{{Urgency: admin.UrgencyToday, Kind: "mail-backup", Subject: "b2", Detail: "user.<b>",
		Diagnosis: admin.Diagnose("incomplete", "b2 is incomplete", admin.Run("murderctl backup mail run --backend b2"))}}

	text := strings.Join(strings.Fields(s.text("/backups")), " ")
	wantAll(t, text, "user.<b>", "/srv/<b>", "murderctl backup mail run --backend b2", "24 hours", "c1 20 min ago", "c2 unknown", "c2 did not respond")
	if rows := regexp.MustCompile(`b2 30 h .* incomplete 5c1 b1 3 h .* 2c1 b3 not in the newest run Mailbox map`); !rows.MatchString(text) {
		t.Errorf("the rows do not match %s:\n%s", rows, text)
	}
}
