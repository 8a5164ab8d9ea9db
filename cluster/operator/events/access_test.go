package events

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/internal/auth"
	"murder/internal/mbox"
)

func access(a auth.Account, mailbox string) auth.Access {
	return auth.Access{Account: a, Mailbox: mbox.Name(mailbox), Protocol: "imap", Client: netip.MustParseAddr("192.0.2.1")}
}

func TestWhoIsRecorded(t *testing.T) {
	for want, a := range map[string]auth.Access{
		"cyrus: user.jane^doe was opened by an administrator (logged in as jane.doe)": access(auth.Account{Name: "jane.doe", By: "cyrus", ByAdmin: true}, ""),
		"cyrus: user.bob was opened by an administrator (logged in as jane)":          access(auth.Account{Name: "jane", By: "cyrus", ByAdmin: true}, "user.bob"),
		"cyrus: DELETED.user.bob.5F was opened by an administrator":                   access(auth.Account{Name: "cyrus", Admin: true}, "DELETED.user.bob.5F"),
		"webmail: user.jane was opened by a proxy (logged in as jane)":                access(auth.Account{Name: "jane", By: "webmail"}, ""),
		"jane: user.bob.Plans was opened by another user":                             access(auth.Account{Name: "jane", By: "webmail"}, "user.bob.Plans"),
		"": access(auth.Account{Name: "jane"}, "sales"),
	} {
		s, _ := alone()
		s.Opened(a)
		got := ""
		for _, r := range s.outbox.pending() {
			got += r.By + ": " + r.Subject + " " + r.Text
			if r.Kind != admin.EventAdmin {
				t.Errorf("%s has the kind %s before cluster version 8", got, r.Kind)
			}
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestRepetitionsAreCounted(t *testing.T) {
	s, _ := alone()
	now := time.Date(2027, 1, 8, 9, 0, 0, 0, time.UTC)
	s.host.Now = func() time.Time { return now }
	for i := range 5000 {
		login := access(auth.Account{Name: fmt.Sprint("u", i), By: "webmail"}, "")
		login.Routine = true
		s.Opened(login)
		s.Opened(access(auth.Account{Name: "bob"}, fmt.Sprint("user.jane.", i)))
	}
	s.Opened(access(auth.Account{Name: "bob"}, "user.ann"))

	s.closeVisits(now.Add(userPeriod))
	list := s.outbox.pending()
	if len(list) != 1+maxDetailed+1+1 || len(s.visits.open)+len(s.visits.detailed) > 0 {
		t.Fatalf("%d records, and %d open", len(list), len(s.visits.open))
	}
	for _, want := range []string{"(routine login, 5000 times until 2027-01-08T09:00:00Z)", "user.jane was opened by another user (further folders or addresses, 4980 times", "user.ann was"} {
		found := false
		for _, r := range list {
			found = found || strings.Contains(r.Subject+" "+r.Text, want)
		}
		if !found {
			t.Errorf("%q is missing from %+v", want, list)
		}
	}
}

func TestFullOutboxKeepsOtherReaders(t *testing.T) {
	s, _ := alone()
	s.Opened(access(auth.Account{Name: "ann"}, "user.jane"))
	for i := range maxPending + 5 {
		s.Opened(access(auth.Account{Name: "bob"}, fmt.Sprint("user.u", i)))
	}
	if list := s.outbox.pending(); len(list) != maxPending || list[0].By != "ann" {
		t.Errorf("%d records, the first is %+v", len(list), list[0])
	}
}

func TestReadersOfAUser(t *testing.T) {
	s, _ := alone()
	s.Namespace = mbox.Namespace{Virtual: true, DefaultDomain: "example.org"}
	events := []admin.SiteEvent{
		{Kind: admin.EventAccess, Subject: "user.jane.Sent"},
		{Kind: admin.EventAccess, Subject: "DELETED.user.jane.Old.5F"},
		{Kind: admin.EventAdmin, Subject: "Jane@example.org", Text: "was to be exported"},
		{Kind: admin.EventAdmin, Subject: "user/jane/Sent", Text: "was restored from a mail backup (3 messages to user.bob)"},

		{Kind: admin.EventAccess, Subject: "user.jane^doe"},
		{Kind: admin.EventAccess, Subject: "other.test!user.jane"},
		{Kind: admin.EventAdmin, Subject: "user.jane", Text: "was locked (reason exported)"},
	}
	for _, name := range []string{"jane", "JANE@example.org", "user.jane", "user/jane/Drafts"} {
		wanted := s.filter(admin.EventQuery{Readers: name})
		if got := slices.DeleteFunc(slices.Clone(events), func(e admin.SiteEvent) bool { return !wanted(e) }); len(got) != 4 || got[3].Subject != events[3].Subject {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
