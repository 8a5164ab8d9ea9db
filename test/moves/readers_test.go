//go:build cyrus

package moves

import (
	"encoding/base64"
	"fmt"
	"net"
	"net/textproto"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/imapline"
	"murder/test/kit/wait"
)

func saslPlain(user, by string) string {
	return base64.StdEncoding.EncodeToString([]byte(user + "\x00" + by + "\x00labpass"))
}

// converse reads up to the line that begins with ok after the greeting, and after each command.
func converse(t *testing.T, addr, ok string, commands ...string) {
	t.Helper()
	conn := must[net.Conn](t)(net.Dial("tcp", addr))
	defer conn.Close()
	noError(t, conn.SetDeadline(time.Now().Add(30*time.Second)))
	c := textproto.NewConn(conn)
	for _, command := range append(commands, "") {
		for line := ""; !strings.HasPrefix(line, ok); {
			line = must[string](t)(c.ReadLine())
		}
		noError(t, c.PrintfLine("%s", command))
	}
}

func (s provisionSite) wantReaders(t *testing.T, node, user string, want ...string) {
	t.Helper()
	var list admin.EventList
	noError(t, s.MurderctlJSON(t.Context(), node, &list, "mailbox", "readers", user))
	var got []string
	for _, e := range slices.Backward(list.Events) {
		protocol, _, _ := strings.Cut(e.From, ",")
		if e.Kind != admin.EventAccess {
			e.By, protocol = "operator", strings.Fields(e.Text)[1]
		}
		got = append(got, e.By+" "+protocol+" "+e.Subject)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the readers of %s at %s are\n%q, want\n%q", user, node, got, want)
	}
}

func TestReadersOfAMailbox(t *testing.T) {
	t.Parallel()
	h, o := provisionOptions(true, "users.master_separator=*", `users.proxies=["webmail"]`, `f2/users.webmail_hosts=["192.0.2.7"]`)
	h.Coordinators, h.Frontends, o.Users = 3, 2, append(o.Users, "webmail")
	s := provisionSite{startPairSite(t, h, o), true}
	s.ctl(t, "mailbox", "create", "jane", "jane.doe", "boss", "--backend", "be1")
	folders := []string{"Selected", "Searched", "Quoted", "Examined", "Dumped", "Taken", "Closed"}
	for _, folder := range folders {
		s.ctl(t, "mailbox", "create", "user/jane/"+folder)
		s.file(t, s.be1, "jane", folder, folder)
	}
	for _, folder := range folders[:3] {
		s.ctl(t, "mailbox", "share", "user/jane/"+folder, "boss", "read", "--yes")
	}
	s.as(t, s.be1, "cyrus", "SETACL user/jane/Closed boss l", "SETACL user/jane/Examined cyrus lr", "SETACL user/jane/Taken boss lrx")
	s.AwaitEqual(t)
	run := func(frontend string, commands ...string) {
		t.Helper()
		c := must[*imapline.Conn](t)(imapline.Login(s.Addr(frontend, "imap"), "boss", "labpass"))
		defer c.Close()
		for _, command := range commands {
			if _, err := c.OK("%s", command); (err != nil) != strings.Contains(command, "Closed") {
				t.Fatalf("%s: %v", command, err)
			}
		}
	}
	loginFor := func(frontend, user, by string) {
		t.Helper()
		run(frontend, "UNAUTHENTICATE", "AUTHENTICATE PLAIN "+saslPlain(user, by), "SELECT INBOX", "LOGOUT")
	}

	// None of these gives another person the user's mail.
	must[string](t)(s.viaFrontend(t, "jane", "SELECT INBOX", "SELECT Selected", "LOGOUT"))
	run("f1", `SELECT "Other Users/jane/Closed"`, `STATUS "Other Users/jane/Selected" (MESSAGES)`)
	for range 5 {
		loginFor("f1", "jane", "webmail")
	}
	s.wantReaders(t, s.at, "jane")
	s.wantRefusal(t, "mailbox readers jnae", "there is no such user")

	for range 3 {
		must[string](t)(s.viaFrontend(t, "jane*cyrus", "SELECT INBOX", "LOGOUT"))
		run("f2", `EXAMINE "Other Users/jane/Selected"`)
	}
	loginFor("f2", "jane", "webmail")
	converse(t, s.Addr("f1", "pop3"), "+OK", "USER jane*cyrus", "PASS labpass")
	converse(t, s.Addr("f2", "sieve"), "OK", fmt.Sprintf(`AUTHENTICATE "PLAIN" %q`, saslPlain("jane", "cyrus")))
	run("f1", `ESEARCH IN (mailboxes "Other Users/jane/Searched") ALL`, `APPEND INBOX CATENATE (URL "/Other%20Users/jane/Quoted/;UID=1")`)
	must[string](t)(s.viaFrontend(t, "cyrus", "EXAMINE user/jane/Examined"))
	_, dump := s.viaFrontend(t, "cyrus", "DUMP user/jane/Dumped") // Cyrus sends it as a tagged response without a status
	wantText(t, fmt.Sprint(dump), "Subject: Dumped")
	run("f1", `RENAME "Other Users/jane/Taken" Taken`)
	s.ctl(t, "mailbox", "export", "jane", "--to", filepath.Join(t.TempDir(), "mail"))
	want := []string{"cyrus IMAP user.jane", "boss IMAP user.jane.Selected", "webmail IMAP user.jane", "cyrus POP3 user.jane", "cyrus SIEVE user.jane",
		"boss IMAP user.jane.Searched", "boss IMAP user.jane.Quoted", "cyrus IMAP user.jane.Examined", "cyrus IMAP user.jane.Dumped",
		"boss IMAP user.jane.Taken", "operator exported user.jane"}
	s.wantReaders(t, s.at, "jane", want...)
	s.wantReaders(t, "f2", "Jane@rig.test", want...)
	s.wantReaders(t, s.at, "jane.doe")
	s.AwaitOutput(t, s.at, "user status jane", "exported")
	s.wantStatus(t, "jane", "user.jane.Selected was opened by another user", "ok, as webmail")
	if events := s.ctl(t, "events", "--kind", "admin"); strings.Contains(events, "was opened") {
		t.Errorf("access is listed among the changes:\n%s", events)
	}

	s.AwaitEqual(t)

	// Without a quorum, a login works, and its record outlasts a crash.
	leader := must[string](t)(s.Leader(t.Context()))
	down := []string{leader, slices.DeleteFunc(s.Coordinators(), func(id string) bool { return id == leader })[0]}
	for _, id := range down {
		noError(t, s.Kill(id))
	}
	loginFor("f2", "jane.doe", "cyrus")
	s.wantReaders(t, "f2", "jane.doe", "cyrus IMAP user.jane^doe")
	wait.Until(t, time.Minute, "the record on disk", func() bool {
		return len(must[[]string](t)(filepath.Glob(filepath.Join(s.Dir, "f2", "data", "audit-pending.json")))) > 0
	})
	noError(t, s.Kill("f2"))
	noError(t, s.Stop("f1"))
	noError(t, s.StartAll(append(down, "f1", "f2")))

	s.AwaitOutput(t, s.at, "events --by webmail", "routine login, 5 times")
	s.wantReaders(t, s.at, "jane.doe", "cyrus IMAP user.jane^doe")
	s.wantReaders(t, s.at, "jane", want...)
	s.wantOutput(t, "mailbox readers jane", "logged in as jane, 3 times")
}
