package console

import (
	"testing"

	"murder/cluster/admin"
)

func TestHelpDeskStartsAtTheSearch(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.helpDesk, s.backends = []string{"jane"}, []admin.Backend{backend("b1", 5, "f1 imap down")}
	for user, want := range map[string]string{"jane": "/mailboxes", "root": "/", "desk": "/"} {
		if got := s.byPassword(user, "secret").Header().Get("Location"); got != want {
			t.Errorf("%s starts at %q, want %q", user, got, want)
		}
	}
	wantAll(t, s.text("/mailboxes"), "Find a user", "b1 is down. 5 users cannot read mail")
}

func TestQuorumWording(t *testing.T) {
	t.Parallel()
	for up, want := range map[int]string{
		3: "3 of 3 coordinators 1 can fail",
		2: "2 of 3 coordinators none can fail",
		1: "1 of 3 coordinators lost: folder changes need 2",
	} {
		s := newSite(t, false)
		s.status.VotersUp = up
		wantAll(t, s.text("/"), "Quorum"+want)
	}
}
