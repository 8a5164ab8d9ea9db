package console

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
)

func TestReaders(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	for i := range eventsPerPage {
		s.events = append(s.events, admin.SiteEvent{At: s.now.Add(-time.Duration(i) * time.Hour), Kind: admin.EventAccess,
			Subject: "user.jane.Entw&APw-rfe", Text: "was opened by another user", By: "<b>ob", From: "IMAP, 192.0.2.80", Result: admin.ResultOK})
	}
	s.user = admin.UserStatus{User: "jane", Inbox: "user.jane", Readers: s.events[:100]}

	for path, rows := range map[string]int{"/user?name=jane": readersOnUserPage, "/readers?name=jane": eventsPerPage} {
		text := s.text(path)
		wantAll(t, text, "Entwürfe was opened by another user", "Not listed: logins directly at a backend")
		if n := strings.Count(text, "<b>ob IMAP, 192.0.2.80"); n != rows {
			t.Errorf("%s has %d records, want %d", path, n, rows)
		}
	}

	earlier := regexp.MustCompile(`href="([^"]*)">Earlier records`).FindStringSubmatch(s.page("/readers?name=jane"))
	if earlier == nil {
		t.Fatal("a full page has no link to the earlier records")
	}
	last := s.events[eventsPerPage-1].At
	s.events = s.events[:1]
	wantAll(t, s.text(html.UnescapeString(earlier[1])), "1 earlier record of access to the mail of jane.")
	query := *s.eventQuery.Load()
	if before, err := time.Parse(time.RFC3339, query.Get("before")); err != nil || !before.Equal(last) || query.Get("readers") != "jane" {
		t.Errorf("the query for the records before %v is %v", last, query)
	}

	if code := s.do(s.byLink(), "/readers?name=+", nil).Code; code != http.StatusBadRequest {
		t.Errorf("without a name: status %d", code)
	}
}

func TestFoldersLeadToReaders(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	wantAll(t, s.page("/mailbox?name=user.jane.Sent"), `href="/readers?name=jane"`)
	wantAll(t, s.text("/mailbox?name=news"), "not recorded for a mailbox that belongs to no user")
}
