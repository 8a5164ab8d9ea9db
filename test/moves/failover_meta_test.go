//go:build cyrus

package moves

import (
	"testing"

	"murder/test/cyrus"
)

// The index files survive the spool, so the mailboxes open, and equal the successor's.
func TestRejoinWithoutMessageFiles(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee")
	noError(t, s.be1.Extend("metapartition-default: "+s.be1.Dir()+"/meta\nmetapartition_files: header index cache expunge squat annotations\n", ""))
	noError(t, s.be1.Restart())
	for _, user := range []string{"kim", "lee"} {
		s.as(t, s.be1, "cyrus", "CREATE user."+user+" default")
		s.put(t, s.be1, user, "INBOX", "early")
	}
	s.replay(t)
	s.failOver(t)
	s.put(t, s.be2, "kim", "INBOX", "after")

	noError(t, s.be1.Stop())
	noError(t, s.be1.Erase(cyrus.Spool))
	noError(t, s.be1.Start())
	rejoin := []string{"backend", "return", s.be1.Server, "--rejoin", "--spool-lost", "--yes"}
	s.refused(t, "run reconstruct there", rejoin...)

	t.Log(s.be1.Exec("reconstruct"))
	s.ctl(t, rejoin...)
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "early", "after")
	s.wantCopies(t, s.be1, "lee", "INBOX", 1, "early")
	s.wantMail(t, "kim", "INBOX", "early", "after")
}
