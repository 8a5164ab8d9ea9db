//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/internal/cyrusconf"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/safety"
	"murder/test/kit/wait"
)

// be1 has Cyrus's default ACL, and be2 the one that backend join writes.
func TestNewSharedMailboxIsClosed(t *testing.T) {
	t.Parallel()
	h, o := provisionOptions(true, "move.settle=0s")
	for _, option := range (cyrusconf.Server{}).Options() {
		if option.Name == "defaultacl" {
			o.Conf["be2"] = []string{option.String()}
		}
	}
	s := provisionSite{startPairSite(t, h, o), true}
	s.ctl(t, "mailbox", "create", "jane", "boss", "--backend", "be1")

	s.ctl(t, "mailbox", "create", "--shared", "sales", "team/leads", "news@other.test", "--backend", "be1")
	s.asAdmin(t, "CREATE lists/go/nuts "+s.be1.Server, "CREATE alt/test@other.test "+s.be1.Server, "RENAME lists/go new/go")
	s.as(t, s.be2, "cyrus", "CREATE direct/below")
	if list := s.ctl(t, "mailbox", "list", "--consistent", "-o", "json"); strings.Contains(list, "anyone") {
		t.Errorf(safety.Violation+"a new mailbox is public:\n%s", list)
	}
	for _, name := range []string{"sales", "team", "lists", "new/go/nuts", "direct"} {
		s.wantNoAccess(t, "jane", `"Shared Folders/`+name+`"`)
	}

	// Mail needs the right p, as with Cyrus's default.
	s.deliver(t, "+sales", "early", 550)
	s.asAdmin(t, "SETACL sales anyone p", "SETACL sales jane lrs")
	s.deliver(t, "+sales", "order", 250)
	s.wantMail(t, "jane", `"Shared Folders/sales"`, "order")

	// A mailbox that is public on purpose stays so, and so do new ones below it.
	s.asAdmin(t, "SETACL team anyone lrs", "CREATE team/minutes", "RENAME team crew")
	s.ctl(t, "mailbox", "create", "--shared", "crew/plans")
	for _, name := range []string{"crew", "crew/minutes", "crew/plans"} {
		wantPhrases(t, name, s.asAdmin(t, "GETACL "+name), []string{"anyone lrs"})
	}

	// An empty ACL does not get in the way of other commands.
	s.wantOutput(t, "move mailbox /lists --to be2 --yes")
	s.wantOutput(t, "mailbox quota /lists", "be2.rig.test")
	s.wantOutput(t, "mailbox rename /direct other --yes")
	s.wantOutput(t, "mailbox delete /other --yes", "other be2.rig.test 2") // without the domain other.test
}

// An empty ACL is replicated and inherited, and it replaces the rights that the replica still has.
func TestClosedMailboxStaysClosedAfterFailover(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE late", "CREATE early", "DELETEACL early anyone", "CREATE early.below")
	s.dieAfterLosing(t, func() {}, func() { s.as(t, s.be1, "cyrus", "DELETEACL late anyone") })
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.AwaitEqual(t)

	if acls := s.as(t, s.be2, "cyrus", "GETACL late"); strings.Contains(acls, "anyone") {
		t.Errorf(safety.Violation+"a closed mailbox is public again: %s", acls)
	}
	for _, name := range []string{"early", "early.below"} {
		if acl := s.as(t, s.be2, "cyrus", "GETACL "+name); strings.Contains(acl, " l") {
			t.Errorf("%s has rights: %s", name, acl)
		}
	}
}

func TestReusedNameLosesRightsOnEveryRoute(t *testing.T) {
	t.Parallel()
	h, o := provisionOptions(true, "f1/imap.autocreate=true", `f1/imap.place_on=["be1.rig.test"]`)
	s := provisionSite{startPairSite(t, h, o), true}
	s.as(t, s.be2, "cyrus", "CREATE far")
	s.as(t, s.be1, "cyrus", "CREATE near")
	hasRights := func(user string) bool { return strings.Contains(s.as(t, s.be2, "cyrus", "GETACL far"), " "+user+" lr") }
	want := func(user string, rights bool) {
		t.Helper()
		if hasRights(user) != rights {
			t.Errorf("%s%s has rights: %t", safety.If(!rights), user, !rights)
		}
	}
	add := func(user string) { s.asAdmin(t, "CREATE user/"+user, "SETACL far "+user+" lr") }
	atBackend := func(commands ...string) {
		s.as(t, s.be1, "cyrus", commands...)
		s.AwaitEqual(t)
	}

	add("amy")
	s.asAdmin(t, "RENAME user/amy user/amy2")
	want("amy", false)
	want("amy2", true)
	s.asAdmin(t, "SETACL user/amy2 cyrus x", "DELETE user/amy2")
	want("amy2", false)
	s.wantOutput(t, "events --kind admin", "amy2 was cleared as a user name (rights removed on far (lr)")

	// These names were freed behind the frontends' back.
	for _, user := range []string{"bea", "cy", "jane", "dan", "eve"} {
		add(user)
		atBackend("RENAME user/" + user + " user/old-" + user)
	}
	s.asAdmin(t, "CREATE user/bea", "RENAME user/bea user/cy", "RENAME user/old-dan user/dan")
	_, err := s.viaFrontend(t, "jane", "SELECT INBOX")
	noError(t, err)
	for _, user := range []string{"bea", "cy", "jane"} {
		want(user, false)
	}
	atBackend("RENAME user/old-eve user/eve")

	// The same person gets another inbox, and a new one gets rights at once.
	add("boss")
	add("fay")
	s.ctl(t, "mailbox", "delete", "boss", "--same-user", "--yes")
	s.ctl(t, "mailbox", "rename", "fay", "aside", "--same-user", "--yes")
	s.asAdmin(t, "CREATE user/boss")
	atBackend("CREATE user/fay")
	add("amy")

	// The leader follows the map in order, so it has seen all of the above when it has cleared this name.
	add("gil")
	atBackend("SETACL user/gil cyrus x", "DELETE user/gil", "CREATE user/gil")
	wait.Until(t, time.Minute, "gil to lose the rights", func() bool { return !hasRights("gil") })
	for _, user := range []string{"dan", "eve", "boss", "fay", "amy"} {
		want(user, true)
	}

	s.testReuseDuringOutage(t, s.be2, add, hasRights)
}

// A frontend refuses a name that it cannot clear. For an inbox that a backend has created, the leader keeps trying.
func (s provisionSite) testReuseDuringOutage(t *testing.T, far *cyrus.Node, add func(string), hasRights func(string) bool) {
	add("hal")
	noError(t, far.Stop())
	s.asAdmin(t, "RENAME user/hal user/hal2")
	_, err := s.viaFrontend(t, "cyrus", "CREATE user/hal")
	wantText(t, fmt.Sprint(err), "on far cannot be changed now")

	s.as(t, s.be1, "cyrus", "CREATE user/hal")
	wait.Until(t, time.Minute, "a finding", func() bool {
		out, _ := s.Murderctl(t.Context(), s.at, "doctor") // it exits with 1
		return strings.Contains(string(out), "problem reused-name user.hal: ")
	})
	s.asAdmin(t, "SETACL near hal lr")

	noError(t, far.Start())
	wait.Until(t, time.Minute, "hal to lose the rights", func() bool { return !hasRights("hal") })
	wantPhrases(t, "the new user's rights", s.asAdmin(t, "GETACL near"), []string{" hal lr"})
}
