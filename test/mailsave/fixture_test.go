//go:build cyrus

package mailsave

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"murder/internal/mailrepo"
	"murder/test/cyrus"
	"murder/test/kit/mailuser"
)

var update = flag.Bool("update", false, "store the repository as the fixture of a new format")

// A repository with one of everything verifies. With -update, it becomes the fixture that internal/mailrepo reads.
func TestFixture(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	user := mailuser.User{Name: "u1", Reader: "u2"}
	s.must(user.Create(mailuser.Backend{IMAP: s.node.Addr(cyrus.IMAPPort), Sieve: s.node.Addr(cyrus.SievePort)}, mailuser.Size{Folders: 1, Messages: 2}))
	s.user("u3", 1)
	s.saveAll()

	c := s.login("u1")
	s.must(c.Append("INBOX", mailuser.Message("large", 300<<10)))
	s.ok(c, `SETMETADATA "" (/private/comment "a note")`)
	entries, _ := s.saveAll()
	s.must(s.repo.Erase(t.Context(), entries["user.u3"].ID))

	if faults, err := s.repo.Verify(t.Context(), []mailrepo.Entry{entries["user.u1"]}, nil); err != nil || len(faults) > 0 {
		t.Fatalf("%+v, %v", faults, err)
	}
	if *update { // never overwrites
		s.must(os.CopyFS(fmt.Sprint("../../internal/mailrepo/testdata/format", mailrepo.Format), os.DirFS(s.dir)))
	}
}
