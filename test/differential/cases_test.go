//go:build cyrus

package differential

import (
	"encoding/base64"
	"net"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/imapline"
	"murder/test/kit/safety"
)

func contains(t *testing.T, text string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in:\n%s", want, text)
		}
	}
}

// Cases that random commands do not reach, or reach only with some seeds. They share one site.
func TestCases(t *testing.T) {
	t.Parallel()
	s := newSite(t, layout{unix: true, virtual: true, options: map[string]string{"imapmagicplus": "true", "calendarprefix": `#cal`}})
	const hugo = "hugo@example.net"
	both := func(t *testing.T, user string, commands ...string) {
		t.Helper()
		for _, command := range commands {
			if !s.compare(t, 0, step{user: user, command: command}) {
				t.Errorf("%s: %s did not succeed on both sides", user, command)
			}
		}
	}

	t.Run("cyradm", func(t *testing.T) { testCyradm(t, s) })

	t.Run("exclamation mark", func(t *testing.T) {
		both(t, hugo, `CREATE Urgent!`, `SUBSCRIBE Urgent!`, `SETACL Urgent! anyone lrp`, `RENAME Urgent! a!b!`, `MYRIGHTS a!b!`)
		s.ours.deliver("<>", "Subject: x\r\n\r\nx\r\n", "hugo+a!b!@example.net")
		contains(t, s.ours.ok(hugo, "EXAMINE a!b!"), "* 1 EXISTS")
		s.ours.ok(hugo, "UNSELECT")
	})

	t.Run("patterns", func(t *testing.T) {
		both(t, hugo, "CREATE INBOX/sub", "SUBSCRIBE INBOX", "SUBSCRIBE INBOX/sub", "CREATE a.b/c", "SUBSCRIBE a.b/c", "SETACL a.b/c anyone lr")
		both(t, "ida@example.net", `SUBSCRIBE "Other Users/hugo/a.b/c"`, `LSUB "" "Other Users/hugo/a.b/*"`, `LIST "" "Other Users/hugo/a.b/c"`,
			`UNSUBSCRIBE "Other Users/hugo/a.b/c"`)
		for _, pattern := range []string{"inbox", "inbox*", "inbox/%", "a.b/c", "a.b/%"} {
			both(t, hugo, `LIST "" "`+pattern+`"`, `LSUB "" "`+pattern+`"`)
		}
		both(t, admin, `LIST "" "user/hugo@example.net"`, `LIST "" "user/hugo/*"`, `LIST "" "*@example.net"`)
	})

	t.Run("long line", func(t *testing.T) {
		for _, command := range []string{"SELECT INBOX", "UID STORE " + strings.Repeat("100001,", 15_000) + `1 +FLAGS.SILENT (\Seen)`, "UNSELECT"} {
			s.ours.ok(hugo, command)
		}
	})

	t.Run("groups", func(t *testing.T) {
		both(t, admin, "DELETEACL board anyone", "SETACL board group:news lrsp")
		both(t, "news", `MYRIGHTS "Shared Folders/board"`, `SUBSCRIBE "Shared Folders/board"`, `LSUB "" *`)
		for range 2 { // the second time, backends are told of recipients ahead
			for poster, want := range map[string]int{"news": 250, "NEWS": 250, "games": 550, "<>": 550} {
				for _, side := range []*side{s.ours, s.single} {
					got := side.deliver(`<"jörg"@example.com> AUTH=`+poster, "Subject: x\r\n\r\nx\r\n", "news", "+board/", "anna.b")
					if !slices.Equal(got, []int{250, want, 250}) {
						t.Errorf("%sAUTH=%s at %s: %v, want %d for the shared mailbox", safety.If(!deferred(got)), poster, side.lmtp, got, want)
					}
				}
			}
		}
		both(t, "news", `STATUS "Shared Folders/board" (MESSAGES)`, "STATUS INBOX (MESSAGES)")
	})

	t.Run("private server metadata", func(t *testing.T) {
		both(t, hugo, `SETMETADATA "" (/private/comment "mine")`, `GETMETADATA "" /private/comment`)
		contains(t, s.ours.ok(hugo, `GETMETADATA "" (DEPTH infinity) /private`), `"mine"`)
		contains(t, s.ours.ok("ida@example.net", `GETMETADATA "" /private/comment`), "NIL")
	})

	t.Run("calendarprefix", func(t *testing.T) {
		s.ours.ok("games", "CREATE #cal")
		s.ours.ok("games", "CREATE #calendars")
		if list := s.ours.ok("games", `LIST "" #*`); strings.Count(list, "* LIST") != 1 || !strings.Contains(list, "#calendars") {
			t.Errorf("want only #calendars:\n%s", list)
		}
		contains(t, s.ours.ok("games+dav", `LIST "" #cal`), "#cal")
	})

	t.Run("imapmagicplus", func(t *testing.T) {
		both(t, "ida@example.net", "CREATE read", "CREATE unread", "SUBSCRIBE read")
		both(t, "ida+@example.net", `LIST "" *`)
		for _, login := range []string{"LOGIN ida+@example.net " + password,
			"AUTHENTICATE PLAIN " + base64.StdEncoding.EncodeToString([]byte("\x00ida+@example.net\x00"+password))} {
			c, err := imapline.Dial(s.ours.imap)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.OK("%s", login); err != nil {
				t.Fatal(err)
			}
			if names, err := c.List("*"); err != nil || !slices.Equal(names, []string{"read"}) {
				t.Errorf("%s%s: LIST has %q, %v", safety.If(err == nil && len(without(names, []string{"read"})) > 0), login, names, err)
			}
		}
	})

	t.Run("cyr_deny", func(t *testing.T) {
		const reason = "Call the help desk"
		s.ours.ok("anna.b", "SELECT INBOX")
		if out, err := s.backends[0].Exec("cyr_deny", "-m", reason, "anna.b"); err != nil {
			t.Fatal(err, out)
		}
		delete(s.ours.sessions, "anna.b")
		if r := s.ours.do("anna.b", "SELECT INBOX"); r.Status != "NO" || r.Text != "[ALERT] "+reason {
			t.Errorf("%sSELECT: %+v", safety.If(r.Status == "OK"), r)
		}
	})
}

// testCyradm runs an administrator's everyday commands at the frontend.
func testCyradm(t *testing.T, s *site) {
	host, port, _ := net.SplitHostPort(s.ours.imap)
	cyradm := func(commands ...string) string {
		t.Helper()
		out, err := s.backends[0].ExecInput(strings.Join(commands, "\n")+"\nquit\n", "cyradm",
			"--user", admin, "--password", password, "--auth", "PLAIN", "--notls", "--port", port, host)
		if err != nil || strings.Contains(out, "not support") {
			t.Errorf("%q: %v\n%s", commands, err, out)
		}
		return out
	}
	s.ours.ok(admin, "CREATE user/x "+s.backends[1].Server)
	out := cyradm("cm user/x/one", `cm --specialuse \\Sent user/x/Sent`, "cm user/x/old", "renm user/x/old user/x/new",
		"sam user/x/* games lrs", "sam user/x/one news lrsp", "dam user/x/one games", "sam user/x/new cyrus all", "dm user/x/new",
		"sq user/x STORAGE 5000", "mboxcfg user/x expire 30", "setmd user/x/one comment hello", "version")
	for _, failure := range []string{"createmailbox:", "renamemailbox:", "aclmailbox:", "deletemailbox:", "setquota:", "mboxconfig:", "setmetadata:"} {
		if strings.Contains(out, failure) {
			t.Errorf("a command failed:\n%s", out)
		}
	}
	out = cyradm("lm user/x*", "lm --subscribed", "lm --specialuse")
	if contains(t, out, "user/x/one", "user/x/Sent"); strings.Contains(out, "user/x/new") || strings.Contains(out, "listmailbox:") {
		t.Errorf("lm:\n%s", out)
	}
	contains(t, cyradm("lam user/x*"), "news lrsp", "games lrs")
	contains(t, cyradm("lq user/x", "lqr user/x/one"), "STORAGE 0/5000")
	contains(t, cyradm("info user/x"), "expire: 30", "server: "+s.backends[1].Server)
	contains(t, cyradm("getmd user/x/one"), "comment: hello")
	contains(t, s.ours.ok("x", `LIST (SPECIAL-USE) "" *`), "Sent")
	contains(t, cyradm("setinfo motd hello"), "connect to the backend")
}
