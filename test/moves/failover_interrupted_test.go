//go:build cyrus

package moves

import (
	"strings"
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

// The map cannot tell which folder is which. Some changes stand for commands whose frontend is still waiting.
func TestProtectedFailoverKeepsTheReplicasFolders(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require")
	s.as(t, s.be1, "cyrus", "CREATE user.lee", "CREATE user.lee.old", "CREATE user.max", "CREATE user.max.gone")
	for _, folder := range []string{"a", "b", "work"} {
		s.as(t, s.be1, "kim", "CREATE INBOX."+folder)
		s.file(t, s.be1, "kim", "INBOX."+folder, "in-"+folder)
	}
	s.file(t, s.be1, "lee", "INBOX.old", "in-old")
	s.as(t, s.be1, "kim", "SETACL INBOX.work lee lr")
	s.awaitReplicated(t)
	must[string](t)(s.viaFrontend(t, "kim", "RENAME INBOX.a INBOX.t", "RENAME INBOX.b INBOX.a", "RENAME INBOX.t INBOX.b"))

	s.stallReplica(t)
	s.as(t, s.be1, "kim", "RENAME INBOX.work INBOX.done", "CREATE INBOX.work", "SETACL INBOX.work max lr",
		"RENAME INBOX.a INBOX.c", "CREATE INBOX.a", "RENAME INBOX.a INBOX.d")
	s.be1.Kill()
	s.as(t, s.be2, "lee", "RENAME INBOX.old INBOX.new") // a lane has replicated these, and the map was not told
	s.as(t, s.be2, "max", "DELETE INBOX.gone")

	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.AwaitEqual(t)
	s.wantMail(t, "kim", "INBOX.a", "in-b")
	s.wantMail(t, "kim", "INBOX.b", "in-a")
	s.wantMail(t, "kim", "INBOX.work", "in-work")
	s.wantMail(t, "lee", "INBOX.new", "in-old")
	if acl := must[string](t)(s.viaFrontend(t, "kim", "CREATE INBOX.done", "CREATE INBOX.d", "GETACL INBOX.work")); strings.Contains(acl, "max") {
		t.Errorf("the folder has the rights of another: %s", acl)
	}
	must[string](t)(s.viaFrontend(t, "max", "CREATE INBOX.gone"))

	noError(t, s.be1.Start())
	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")
	s.awaitSync(t, s.be2, "protected")
	s.wantMail(t, "kim", "INBOX.work", "in-work")
}
