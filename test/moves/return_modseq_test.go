//go:build cyrus

package moves

import (
	"fmt"
	"testing"
)

func TestReturnShowsMailToCondstoreClients(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "pat")
	s.as(t, s.be1, "cyrus", "CREATE user.pat", "CREATE user.pat.busy")
	s.replay(t)
	s.as(t, s.be1, "cyrus", "LOCALCREATE user.pat.new") // a folder in the map would be copied with its mod-sequences
	folders := []string{"INBOX", "INBOX.new"}
	for _, folder := range folders {
		s.put(t, s.be1, "pat", folder, folder)
		s.as(t, s.be1, "pat", "SELECT "+folder, `STORE 1 +FLAGS (\Deleted Tax)`)
	}
	s.failOver(t)
	s.put(t, s.be2, "pat", "INBOX.busy", "after")
	known := s.statusItem(t, s.be2, "pat", "INBOX.busy", "HIGHESTMODSEQ") // the highest of the account

	s.ctl(t, "backend", "return", s.be1.Server, "--yes")
	for _, folder := range folders {
		changes := s.as(t, s.be2, "pat", "EXAMINE "+folder, fmt.Sprintf("UID FETCH 1:* (FLAGS) (CHANGEDSINCE %d)", known))
		wantIn(t, changes, "* 1 EXISTS", `\Deleted Tax) UID`)
	}
}
