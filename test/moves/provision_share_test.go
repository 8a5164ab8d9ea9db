//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"

	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

func TestShareAndUnshare(t *testing.T) {
	t.Parallel()
	h, o := provisionOptions(true)
	s := provisionSite{startPairSite(t, h, o), true}
	s.ctl(t, "mailbox", "create", "jane", "ann@other.test", "--backend", "be1")
	s.ctl(t, "mailbox", "create", "user/jane/Plans/2027")
	s.ctl(t, "mailbox", "create", "boss", "--backend", "be2")
	s.file(t, s.be1, "jane", "Plans/2027", "budget")

	const plans, below = `"Other Users/jane/Plans"`, `"Other Users/jane/Plans/2027"`
	message := mailuser.Message("reply", 500)
	appendBelow := fmt.Sprintf("APPEND %s {%d+}\r\n%s", below, len(message), message)
	may := func(want bool, commands ...string) {
		t.Helper()
		s.AwaitEqual(t)
		if _, err := s.viaFrontend(t, "boss", commands...); (err == nil) != want {
			t.Fatalf("%s%.60q: want success %t, got %v", safety.If(!want), commands, want, err)
		}
	}

	s.wantRefusal(t, "mailbox share user/jane/Plans boss read", "user.jane.Plans.2027: none -> lrs", "repeat with --yes")
	s.wantRefusal(t, "mailbox share user/jane/Plans bos read --yes", "there is no user bos", "group:bos")
	s.wantRefusal(t, "mailbox unshare user/jane/Plans bos --yes", "there is no user bos")
	s.wantRefusal(t, "mailbox share user/jane/Plan boss read --yes", "there is no user or mailbox")
	s.wantRefusal(t, "mailbox share user/jane/Plans boss lrs --yes", "write read, write, admin or post")
	s.wantRefusal(t, "mailbox share user/jane/Plans ann@other.test read --yes", "another domain")
	s.wantRefusal(t, "mailbox share user/jane/Plans group:no-such-group read --yes", "check that the backend knows the group")
	s.wantRefusal(t, "mailbox share jane Jane@rig.test read --yes", "jane owns user.jane")
	s.wantRefusal(t, "mailbox unshare jane jane --yes", "jane owns user.jane")
	may(false, "EXAMINE "+plans)

	s.wantOutput(t, "mailbox share user/jane/Plans Boss read --yes", "user.jane.Plans boss read 2")
	s.AwaitEqual(t)
	s.wantMail(t, "boss", below, "budget")
	may(false, appendBelow)
	may(false, `EXAMINE "Other Users/jane"`)

	// As if an earlier run had stopped after the first folder.
	s.wantRefusal(t, "mailbox share user/jane/Plans boss write", "user.jane.Plans: lrs -> lrswiptedn")
	s.as(t, s.be1, "cyrus", "SETACL user/jane/Plans boss lrswipten")
	s.wantOutput(t, "mailbox share user/jane/Plans boss write --yes")
	may(true, appendBelow, "SELECT "+below, `STORE 1 +FLAGS (\Deleted)`, "EXPUNGE")
	s.wantMail(t, "jane", "Plans/2027", "reply")
	may(false, "DELETE "+below)
	may(false, "SETACL "+plans+" anyone lr")

	s.wantOutput(t, "mailbox share user/jane/Plans boss admin --no-subfolders --yes", "admin 1")
	may(true, `CREATE "Other Users/jane/Plans/new"`, `SELECT "Other Users/jane/Plans/new"`, "SETACL "+plans+" anyone lr")
	may(false, "DELETE "+below)

	s.wantOutput(t, "mailbox share user/jane/Plans/new group:root read --yes")
	s.wantRefusal(t, "mailbox unshare jane boss", "boss keeps access through the entry anyone on user.jane.Plans.",
		"boss, if in group:root, keeps access through the entry group:root on user.jane.Plans.new.")
	open, err := imapline.Login(s.Addr("f1", "imap"), "boss", "labpass")
	noError(t, err)
	defer open.Close()
	_, err = open.OK("SELECT %s", below)
	noError(t, err)
	s.wantOutput(t, "mailbox unshare jane boss --yes", "user.jane boss none 4", "Disconnected boss, who had a folder open.")
	s.wantOutput(t, "mailbox unshare jane boss --yes", "user.jane boss none 4")
	if _, err := open.OK("FETCH 1 BODY.PEEK[]"); err == nil {
		t.Error(safety.Violation + "an open session still reads the folder")
	}
	may(false, "EXAMINE "+below)
	may(true, "EXAMINE "+plans)
	s.wantOutput(t, "mailbox unshare jane anyone --yes")
	may(false, "EXAMINE "+plans)
	s.wantOutput(t, "events --kind admin", "user.jane.Plans was shared (for boss, rights read, previously none, 2 folders)",
		"user.jane was unshared (for anyone, rights none")

	// A shared tree on two backends. Making it public does not stop its mail.
	s.ctl(t, "mailbox", "create", "--shared", "sales", "--backend", "be1")
	s.as(t, s.be2, "cyrus", "LOCALCREATE sales/far", "MUPDATEPUSH sales/far")
	s.AwaitEqual(t)
	s.wantOutput(t, "mailbox share sales anyone post --yes", "post 2")
	may(false, `EXAMINE "Shared Folders/sales"`)
	s.wantOutput(t, "mailbox share sales anyone read --yes")
	may(true, `EXAMINE "Shared Folders/sales/far"`)
	s.deliver(t, "+sales", "order", 250)
	s.wantRefusal(t, "mailbox unshare sales anyone", "Mail will no longer be delivered")
	s.wantOutput(t, "mailbox unshare sales anyone --yes")
	if list := s.ctl(t, "mailbox", "list", "sales*", "--consistent", "-o", "json"); strings.Contains(list, "anyone") {
		t.Errorf(safety.Violation+"a mailbox is still public:\n%s", list)
	}
}
