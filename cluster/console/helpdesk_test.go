package console

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/internal/auth"
)

func TestRolesAreOfferedWhatTheyMayDo(t *testing.T) {
	t.Parallel()
	all := []string{"/lock", "/unlock", "/undelete", "/unexpunge", "/restore", "/quota", "/trace/locate", "/sessions/end", "/node"}
	locks, helpDesk := all[:2], all[:6]

	for name, c := range map[string]struct {
		user              string
		actions, frontend bool
		members, want     []string
	}{
		"help desk":                     {user: "jane", members: []string{"jane"}, want: helpDesk},
		"help desk with actions":        {user: "jane", members: []string{"jane"}, actions: true, want: helpDesk},
		"help desk on a frontend":       {user: "jane", members: []string{"jane"}, frontend: true, want: locks},
		"reader":                        {user: "desk", members: []string{"jane"}, actions: true},
		"administrator by default":      {user: "root"},
		"administrator without actions": {user: "root", members: []string{"jane"}, want: helpDesk},
		"administrator":                 {user: "root", actions: true, want: all},
		"administrator on a frontend":   {user: "root", actions: true, frontend: true, want: slices.Concat(locks, all[7:])},
	} {
		s := newSite(t, c.actions)
		s.helpDesk, s.frontend = c.members, c.frontend
		s.user, s.deleted = admin.UserStatus{User: "ben", Inbox: "user.ben"}, []admin.DeletedCopy{{Original: "user.ben.Old"}}
		s.traced.Deliveries = []admin.Delivery{{Result: "delivered", User: "ben", MessageID: "1@example.net"}}
		session := sessionOf(s.byPassword(c.user, "secret"))

		pages := s.do(session, "/user?name=ben", nil).Body.String() + s.do(session, "/trace?to=ben", nil).Body.String()
		for _, path := range []string{"/lock", "/undelete", "/quota", "/trace/locate"} {
			if offered := strings.Contains(pages, `action="`+path); offered != slices.Contains(c.want, path) {
				t.Errorf("%s: %s offered: %v", name, path, offered)
			}
		}
		for _, path := range all {
			code := s.do(session, path, actionForms["/node"]).Code
			changed, want := s.changes.Swap(0) > 0, slices.Contains(c.want, path)
			if changed != want || want && code >= http.StatusBadRequest || !want && code != http.StatusForbidden {
				t.Errorf("%s: %s: status %d, changed %v", name, path, code, changed)
			}
		}
	}
}

func TestHelpDeskRoleEndsWithMembership(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.helpDesk = []string{"group:support"}
	s.users.Store("jane", auth.Account{Name: "jane", Groups: []string{"support"}})
	session := sessionOf(s.byPassword("jane", "secret"))

	before := s.do(session, "/lock", url.Values{}).Code
	s.users.Store("jane", auth.Account{Name: "jane"})
	if after := s.do(session, "/lock", url.Values{}).Code; before != http.StatusOK || after != http.StatusUnauthorized {
		t.Errorf("status %d as a member, then %d", before, after)
	}
}

func TestTracePage(t *testing.T) {
	t.Parallel()
	const markup = "\"><script>\u202e"
	s := newSite(t, true)
	s.traced = admin.Trace{
		Deliveries: []admin.Delivery{
			{Result: "delivered", Size: 1, Reply: markup, From: markup, To: markup, User: markup, MessageID: markup, QueueID: markup, Session: markup},
			{Result: "deferred", Reply: "452 4.2.2 Over quota"},
		},
		Similar: []admin.Delivery{{Result: "refused", To: "jnae@example.org", Via: "socketmap"}},
		Missing: map[string]string{"f2": "down"}, Notes: []string{"Records go back one hour."},
	}

	wantAll(t, s.text("/trace?to=jane"), "2 attempts: 1 delivered, 1 deferred.", "Over quota", "jnae@example.org", "f2 did not respond", "one hour")
	if page := s.page("/trace?id=" + url.QueryEscape(markup)); strings.Contains(page, "<script") || strings.Contains(page, "\u202e") {
		t.Errorf("a sender's text is not escaped:\n%s", page)
	}
}
