package console

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/moves/move"
	"murder/internal/mbox"
)

func backend(name string, users int, services ...string) admin.Backend {
	b := admin.Backend{Server: name, Users: users, Mailboxes: 10 * users}
	for _, s := range services {
		f := strings.Fields(s)
		verdict := strings.Replace(f[2], admin.BackendRefused, admin.VerdictMisconfigured, 1)
		b.Services = append(b.Services, admin.BackendStatus{Node: f[0], Service: f[1], State: f[2], Verdict: verdict, LastError: "no route to host"})
	}
	return b
}

func TestHeadline(t *testing.T) {
	t.Parallel()
	for want, b := range map[string]admin.Backend{
		"No problems found.": backend("b1", 74902, "f1 imap up", "f1 sieve absent"),
		"b1 is down. 74,902 users cannot read mail, and their new mail is deferred.": backend("b1", 74902, "f1 imap down", "f2 imap down", "f2 lmtp down"),
		"b1 is down for IMAP. 2 users cannot read mail.":                             backend("b1", 2, "f1 imap down", "f1 lmtp up"),
		"b1 is down for LMTP. New mail for 1 user is deferred.":                      backend("b1", 1, "f1 imap up", "f1 lmtp down"),
		"b1 fails for IMAP from f2. 9 users cannot read mail through f2.":            backend("b1", 9, "f1 imap up", "f2 imap refused"),
	} {
		s := newSite(t, false)
		s.backends = []admin.Backend{backend("b0", 5, "f1 imap up"), b}
		wantAll(t, s.page("/"), "<h1>"+want+"</h1>")
	}
}

func TestDeadCoordinatorIsTheHeadline(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.status.VotersUp = 2
	s.status.Nodes = append(s.status.Nodes, admin.NodeStatus{ID: "c2", Role: "coordinator", Suffrage: "voter", Error: "connection refused"})
	s.findings = []admin.Finding{{Urgency: admin.UrgencyToday, Kind: "quorum"},
		{Urgency: admin.UrgencyToday, Kind: "node", Subject: "c2", Diagnosis: admin.Diagnose("down", "Coordinator c2 is down"),
			Impact: "Mail is not affected. One more failure stops folder changes."}}
	wantAll(t, s.page("/"), "<h1>Coordinator c2 is down. Mail is not affected. One more failure stops folder changes.</h1>", "<title>(1) ")
}

func TestPagesPointToUndelete(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.user = admin.UserStatus{User: "jane", Inbox: "user.jane"}
	s.deleted = []admin.DeletedCopy{{Name: "DELETED.user.jane.Old mail.6B2F4AF2", Original: "user.jane.Old mail", Server: "b1"}}
	wantAll(t, s.text("/mailbox?name=user.jane.Old+mail"), "was deleted.", "b1 still has its mail.", "murderctl mailbox undelete 'user.jane.Old mail'")
	wantAll(t, s.text("/user?name=jane"), "Deleted, but kept", "murderctl mailbox undelete user.jane")
}

func TestExpiredLinkHasNoButton(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	path := "/login?token=" + s.token()
	wantAll(t, s.do("", path, nil).Body.String(), "This link works once")
	s.now = s.now.Add(linkLifetime + 1)
	if page := s.do("", path, nil).Body.String(); strings.Contains(page, `name="token"`) || !strings.Contains(page, "This link has expired") {
		t.Errorf("got %s", page)
	}
}

func TestManyFindingsHideNoOutage(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	for i := range 20 {
		s.findings = append(s.findings, admin.Finding{Urgency: admin.UrgencyToday, Kind: "unconfirmed", Subject: fmt.Sprint("user.u", i),
			Diagnosis: admin.Diagnose("missing", fmt.Sprint("user.u", i, " is not confirmed"))})
	}
	s.findings = append(s.findings, admin.Finding{Urgency: admin.UrgencyToday, Kind: "unconfirmed", Mailboxes: 4980},
		admin.Finding{Urgency: admin.UrgencyNow, Kind: "backend", Subject: "b1"})
	s.backends = []admin.Backend{backend("b1", 3, "f1 imap down")}
	page := s.page("/")
	lines := regexp.MustCompile(`<b>(.*?)</b>`).FindAllString(page, -1)
	if len(lines) != 2 || lines[0] != "<b>b1 is down</b>" || !strings.HasPrefix(lines[1], "<b>5,000 changes") {
		t.Errorf("got %q", lines)
	}
	wantAll(t, page, "<title>(2) mail.example.org</title>")
	wantAll(t, s.text("/?all"), "user.u19")
}

func TestJoinedFindingsCountEachSubjectOnce(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	for _, subject := range []string{"b1", "b2", "b1", "b2"} {
		s.findings = append(s.findings, admin.Finding{Urgency: admin.UrgencyNote, Kind: "backend", Subject: subject})
	}
	wantAll(t, s.text("/"), "2 backends have problems")
}

func TestOnlyWholeCommandsAreOfferedForCopying(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		d        admin.Diagnosis
		text     string
		commands int
	}{
		{admin.Diagnose("a", "A", admin.Run("df").On("c2"), admin.Do("wait"), admin.Run("du").When("if it is full")), "If it is full:", 2},
		{admin.Diagnose("b", "B", admin.Do("set backup.dir")), "Next: set backup.dir", 0},
		{admin.Diagnose("c", "C", admin.Run("df")), "Next, run:", 1},
	} {
		s := newSite(t, false)
		s.findings = []admin.Finding{{Urgency: admin.UrgencyNote, Kind: "disk", Subject: "c2", Diagnosis: c.d}}
		_, list, _ := strings.Cut(s.page("/"), `<ul class="todo">`)
		list, _, _ = strings.Cut(list, "</ul>")
		if !strings.Contains(list, c.text) || strings.Count(list, `class="run"`) != c.commands {
			t.Errorf("want %q and %d commands: %s", c.text, c.commands, list)
		}
	}
}

func TestNamesStayText(t *testing.T) {
	t.Parallel()
	for name, shown := range map[string]string{
		"<script>alert(1)<script>": "<script>alert(1)<script>", `" onclick=x`: `" onclick=x`, "a\u202eb": `a\u202eb`, "a&IC4-b": `a\u202eb`,
		"a\x01b": `a\u0001b`, "a&-b#c?d=%2F+e": "a&b#c?d=%2F+e", "B&APw-ro": "Büro", strings.Repeat("x", 490): strings.Repeat("x", 490),
	} {
		s := newSite(t, true)
		s.mailboxes = []admin.Mailbox{{Name: name, ACL: name + "\tlr\t"}, {Name: "other"}}
		s.findings = []admin.Finding{{Urgency: admin.UrgencyNow, Kind: "transfer", Subject: name, Detail: name,
			Diagnosis: admin.Diagnose("stuck", name, admin.Do(name).On(name).Run("murderctl x "+admin.ShellWord(name)))}}
		s.sessions = []admin.Session{{ID: name, User: name, Mailbox: name, Command: name}}
		s.events = []admin.SiteEvent{{Kind: admin.EventMailbox, Subject: name, By: name}}
		s.plan = move.PlanStatus{Title: name, Running: 1, Moves: []move.Status{{Mailbox: mbox.Name(name), Error: name}}}
		s.user = admin.UserStatus{User: "jane", Inbox: "user.jane", Summary: name, Folders: s.mailboxes}
		for _, path := range []string{"/", "/mailboxes?q=" + url.QueryEscape(name), "/user?name=jane", "/sessions", "/jobs", "/events"} {
			page := s.page(path)
			if strings.Contains(page, "<script") || strings.Contains(page, `" onclick`) || strings.ContainsAny(page, "\u202e\x01") {
				t.Errorf("%q is not text on %s:\n%s", name, path, page)
			}
			wantAll(t, s.text(path), shown)
			if path == "/sessions" {
				continue
			}
			link := regexp.MustCompile(`href="(/mailbox\?[^"]*)"`).FindStringSubmatch(page)
			if link == nil {
				t.Fatalf("no link on %s", path)
			}
			if u, err := url.Parse(html.UnescapeString(link[1])); err != nil || u.Query().Get("name") != name {
				t.Errorf("the link to %q on %s is %s", name, path, link[1])
			}
		}
		if mbox.Name(name).Validate() == nil {
			wantAll(t, s.text("/mailbox?name="+url.QueryEscape(name)), shown+" is on b1.")
		}
	}
}

func TestUserPage(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.user = admin.UserStatus{User: "jane", Inbox: "user.jane", Backend: "b1", Count: 2, Summary: "jane gets no mail: the mailbox is full.",
		Checks:     []admin.UserCheck{{Title: "Receive mail", Verdict: admin.VerdictNotYet, Reason: "Over quota.", Command: "cyradm> setquota x"}},
		Folders:    []admin.Mailbox{{Name: "user.jane", State: "active", Server: "b1"}, {Name: "user.jane.a^b.c", State: "active", Server: "b1", ACL: "jane\tlrs\tben\tlr\t"}},
		Quota:      []admin.UserQuota{{Resource: "STORAGE", Used: 1000, Limit: 2000}},
		Deliveries: []admin.Delivery{{Result: "deferred", Reply: "452 4.2.2 Over quota", Size: 41000}},
		Logins:     []admin.Login{{OK: true}, {Reason: "wrong password"}},
	}
	wantAll(t, s.text("/mailbox?name=user.jane"), s.user.Summary, "not yet", "cyradm> setquota x", "a.b/c", "ben lr", "1000 KiB of 1.95 MiB (50 %)",
		"452 4.2.2 Over quota", "41 kB", "1 of the last 2 failed", "became active on b1")
}

func TestJobsPage(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.status.Nodes[1].Version = "1"
	s.migration = admin.MigrationStatus{Phase: admin.PhaseFollow, Master: "old.example.org", Rows: 412380}
	s.plan = move.PlanStatus{ID: 17, Title: "drain b1", State: move.PlanRunning, Total: 4, Done: 1, Failed: 1, Running: 2, SecondsLeft: new(600.0),
		Moves: []move.Status{{Mailbox: "user.lea", Step: move.StepFailed, Error: "b2 is down", Next: "murderctl move retry 17.1"}, {Step: "copying", Bytes: 2000}}}
	wantAll(t, s.text("/jobs"), "1 move has failed. 2 moves are running or waiting. An upgrade is not finished. A migration is in progress.",
		"1 of 4 moved, about 10 minutes left", "murderctl move retry 17.1", "0 bytes of 2.0 kB", "1 on 1 of 2 nodes", "412,380 records")
	wantAll(t, s.text("/"), "drain b1", "the nodes run 2 versions")
}

func TestZones(t *testing.T) {
	t.Parallel()
	if page := newSite(t, false).page("/"); strings.Contains(page, "Zones") {
		t.Errorf("a site without zones shows them:\n%s", page)
	}

	s := newSite(t, false)
	s.status.Zones = []admin.Zone{{Name: "north", Nodes: []string{"c1"}, LosesQuorum: true, LosesPairs: []string{"b1"}}, {Name: "far"}}
	s.status.Unzoned = []string{"f1"}
	wantAll(t, s.text("/"), "north", "the quorum; both servers of a pair (b1)", "only redundancy", "in no zone: f1")
}
