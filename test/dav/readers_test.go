//go:build cyrus

package dav

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
)

// readers follows authorizeAs and shareAndInvite.
func (s *site) readers(t *testing.T) {
	s.admin(t, s.be2, "SETACL user.u4 u5 lrs")
	s.cluster.AwaitEqual(t)
	const call = `{"using": ["urn:ietf:params:jmap:core", "urn:ietf:params:jmap:mail"], "methodCalls": [["Mailbox/get", {"account\u0049d": %q}, "0"]]}`
	connect(t, s.url, "u4").want(200, "GET", "/jmap", "")
	for account, want := range map[string]string{"u4": `"inbox"`, "u5": `"inbox"`, "u3": "accountNotFound"} {
		res := connect(t, s.url, "u5").want(200, "POST", "/jmap/", fmt.Sprintf(call, account), "Content-Type: application/json")
		if !strings.Contains(res.body, want) {
			t.Errorf("the account %s: %s", account, res.body)
		}
	}

	for user, want := range map[string][]string{"u1": {"u2 DAV CALENDARS", "cyrus HTTP"}, "u2": nil, "u3": {"cyrus HTTP"}, "u4": {"u5 JMAP"}, "u5": nil} {
		var list admin.EventList
		if err := s.cluster.MurderctlJSON(t.Context(), "c1", &list, "mailbox", "readers", user); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, e := range list.Events {
			protocol, _, _ := strings.Cut(e.From, ",")
			got = append(got, e.By+" "+protocol)
		}
		if !slices.Equal(got, want) {
			t.Errorf("the readers of %s are %q, want %q", user, got, want)
		}
	}
}
