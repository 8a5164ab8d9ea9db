//go:build cyrus

package moves

import (
	"testing"

	"murder/internal/mbox"
	"murder/mupdate"
)

// The backend dies between the MUPDATE commands of a rename and of a creation.
func TestFailoverUndoesInterruptedChanges(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "pat")
	s.as(t, s.be1, "cyrus", "CREATE user.pat", "CREATE user.pat.old")
	s.put(t, s.be1, "pat", "INBOX.old", "kept")
	s.replay(t)

	at := mbox.At(mbox.Server(s.be1.Server), "default")
	for _, writes := range [][]mbox.Write{
		{{Kind: mbox.Delete, Name: "user.pat.old"}, {Kind: mbox.Reserve, Name: "user.pat.new", Location: at}},
		{{Kind: mbox.Reserve, Name: "user.pat.Junk", Location: at}},
	} {
		c, err := mupdate.Dial(t.Context(), mupdate.ClientConfig{Addresses: s.Addrs("mupdate")[:1], SASL: mupdate.Password("cyrus", "labpass")})
		noError(t, err)
		t.Cleanup(func() { c.Close() })
		_, err = c.Batch(t.Context(), writes)
		noError(t, err)
	}

	s.be1.Kill()
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.AwaitEqual(t)
	s.wantMail(t, "pat", "INBOX.old", "kept")
	_, err := s.viaFrontend(t, "pat", "RENAME INBOX.old INBOX.new", "CREATE INBOX.Junk")
	noError(t, err)
}
