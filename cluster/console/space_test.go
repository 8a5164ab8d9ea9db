package console

import (
	"regexp"
	"strings"
	"testing"

	"murder/cluster/admin"
)

func TestLatestDiskSpaceIsShown(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	b := backend("b1", 5, "f1 imap up", "f2 imap up", "f3 imap up")
	b.Services[0].Disk = admin.Disk{FreeBytes: 5e11, TotalBytes: 1e12, At: s.now.AddDate(0, 0, -1)}
	b.Services[1].Disk = admin.Disk{FreeBytes: 8e10, TotalBytes: 1e12, At: s.now}
	s.backends = []admin.Backend{b, backend("b2", 5, "f1 imap up")}
	wantAll(t, s.text("/backends"), "92 % filling up", "80 GB free", "no recent reading")
}

func TestCapacityIsShown(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	b, replica := backend("b1", 5, "f1 imap up"), backend("b2", 0, "f1 imap up")
	b.Capacity = admin.Capacity{Processes: []admin.Processes{{Service: "imap", Needed: 850, Limit: 1000}}, FileSystems: []admin.FileSystem{
		{FreeBytes: 15e10, TotalBytes: 1e12, Options: []string{"configdirectory"}, Path: "/srv/<b>"},
		{FreeBytes: 2e11, TotalBytes: 1e12, Options: []string{"partition-default"}, DaysLeft: new(12.5), Urgency: admin.UrgencyToday}}}
	replica.ReplicaOf, replica.Capacity.FileSystems = "b1", []admin.FileSystem{{FreeBytes: 9e11, TotalBytes: 1e12, InodesPercent: 98, Urgency: admin.UrgencyNow}}
	s.backends = []admin.Backend{b, replica}
	s.findings = []admin.Finding{{Urgency: admin.UrgencyToday, Kind: "capacity", Subject: "b1", Title: "A disk of b1 is filling up"}}

	text := strings.Join(strings.Fields(s.text("/backends")), " ")
	wantAll(t, text, "IMAP needs 850 of 1,000", "A disk of b1 is filling up")
	rows := regexp.MustCompile(`b2 replica of b1 98 % filling up 900 GB free, but 98 % of the inodes used.*` +
		`b1 partition-default 80 % filling up 200 GB free; 12 days left.*b1 configdirectory /srv/<b> 85 % 150 GB free`)
	if !rows.MatchString(text) {
		t.Errorf("the rows do not match %s:\n%s", rows, text)
	}
	wantAll(t, s.text("/"), "80 % filling up", "98 % filling up")
}
