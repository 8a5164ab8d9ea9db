//go:build cyrus

package moves

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/cluster/moves/move"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// carrySite has virtual domains, and a target whose options differ from the source's.
type carrySite struct{ *copySite }

func startCarrySite(t *testing.T, o cyrus.Options) carrySite {
	cyrus.Require(t)
	if !cyrus.AtLeast(t, 3, 6) {
		t.Skip("XFER of Cyrus 3.2 cannot move users with unixhierarchysep")
	}
	o.Net, o.Unix = claimNet(t), true
	args := must[[]string](t)(cyrus.ClusterArgs(o))
	args = append(args, "--set", "namespace.virtdomains=true", "--set", "namespace.defaultdomain=rig.test", "--set", "move.retry_delay=100ms")
	s := &copySite{ns: mbox.Namespace{Alt: true, Virtual: true}}
	s.cluster = harness.Start(t, harness.Options{Net: o.Net, Coordinators: 1, Frontends: 1, Args: args})
	o.Mupdate, o.Conf = s.cluster.Addr("c1", "mupdate"), map[string][]string{
		"":    {"virtdomains: userid", "defaultdomain: rig.test"},
		"be1": {"sieve_extensions: fileinto include regex"},
		"be2": {"sieve_extensions: fileinto include", "literalminus: yes"},
	}
	if !o.HTTP { // which sets it on both
		o.Conf["be2"] = append(o.Conf["be2"], "conversations: yes")
	}
	rig := cyrus.Start(t, o)
	s.be1, s.be2, s.dir = rig.Node("be1"), rig.Node("be2"), rig.Dir
	return carrySite{s}
}

// add creates a user on be1 with one message.
func (s carrySite) add(t *testing.T, name string) string {
	s.run(t, s.be1, "cyrus", "CREATE "+s.user(name).Inbox())
	s.fill(t, s.be1, name, "INBOX", "mail-of-"+name, 1)
	return name
}

// plan returns what murderctl shows before a move.
func (s carrySite) plan(t *testing.T, user string) string {
	return s.planOf(t, "move", "user", user, "--to", s.be2.Server)
}

func (s carrySite) planOf(t *testing.T, args ...string) string {
	out, err := s.cluster.Murderctl(t.Context(), "c1", args...) // exits with 1 without --yes
	return fmt.Sprint(string(out), err)
}

// finish runs a murderctl move command, and returns the user's move when it has ended in a step.
func (s carrySite) finish(t *testing.T, user, step string, args ...string) (m move.Status) {
	t.Helper()
	_, err := s.cluster.Murderctl(t.Context(), "c1", append([]string{"move", "--timeout", "50s"}, args...)...)
	noError(t, err)
	until(t, "the end of the move", func() bool {
		out, _ := s.cluster.Murderctl(t.Context(), "c1", "move", "show", user, "-o", "json") // exits with 1 for a failed move
		m = move.Status{}
		return json.Unmarshal(out, &m) == nil && (m.Step == move.StepDone || m.Next != "")
	})
	if m.Step != step {
		t.Fatalf("the move is %s, want %s: %+v", m.Step, step, m)
	}
	return m
}

func (s carrySite) move(t *testing.T, user, step string, flags ...string) move.Status {
	t.Helper()
	return s.finish(t, user, step, append([]string{"user", user, "--to", s.be2.Server, "--now", "--yes", "--detach"}, flags...)...)
}

func (s carrySite) moveShared(t *testing.T, name, step string) move.Status {
	t.Helper()
	return s.finish(t, name, step, "mailbox", name, "--to", s.be2.Server, "--now", "--yes", "--detach")
}

func (s carrySite) activate(t *testing.T, user, script string) {
	manageSieve(t, s.be1, user, fmt.Sprintf("PUTSCRIPT \"rules\" {%d+}\r\n%s", len(script), script), `SETACTIVE "rules"`, "LOGOUT")
}

// messageFile returns the file of a user's first message on be1.
func (s carrySite) messageFile(t *testing.T, user string) (found string) {
	noError(t, filepath.WalkDir(filepath.Join(s.dir, "be1", "spool"), func(path string, _ fs.DirEntry, _ error) error {
		if data, _ := os.ReadFile(path); filepath.Base(path) == "1." && bytes.Contains(data, []byte("mail-of-"+user)) {
			found = path
		}
		return nil
	}))
	return found
}

// userFiles is every file that Cyrus keeps for a user outside their folders, by suffix, and what a move does about it.
// Cyrus 3.2 to 3.12: user.c, user_deletedata, and the callers of mboxname_conf_getpath. The rest of a user's state is in:
//
//	sievedir, quotas.db    carried by XFER, and compared; roots above the user: "domain quotas"
//	annotations.db         carried by the move: "everything of a user"
//	user_deny.db           not carried, so the move fails: "cyr_deny"
//	mailboxes.db           has group memberships from 3.12 on, which travel with the folders: "groups"
//	caldav_alarm.sqlite3   built again from the calendars: TestMoveCarriesCalendars
//	deliver.db             left behind, as docs/guides/moving.md says: duplicate suppression and vacation replies
//	the search index       left behind, as docs/guides/moving.md says
var userFiles = map[string]string{
	"sub":           "carried by XFER, and compared",
	"seen":          "carried by XFER; the state of other users by the move",
	"counters":      "built again from the folders",
	"conversations": "built again from the folders; the plan notes a backend without it",
	"dav":           "built again from the calendars and address books: TestMoveCarriesCalendars",
	"xapianactive":  "part of the search index",
	"mboxkey":       "keys of URLAUTH, which frontends do not offer",
}

func TestMoveCarries(t *testing.T) {
	t.Parallel()
	s := startCarrySite(t, cyrus.Options{Users: []string{}})
	notes := func(m move.Status) string { return strings.Join(m.Notes, "\n") }

	t.Run("every kind of plan warns", func(t *testing.T) {
		const warning = "includes a global script"
		for _, user := range []string{"first", "second"} {
			s.activate(t, s.add(t, user), `require "include"; include :global "spam";`)
		}
		wantText(t, s.planOf(t, "backend", "drain", s.be1.Server), warning)
		wantText(t, s.planOf(t, "backend", "rebalance", "--by", "count"), warning)
		wantText(t, s.planOf(t, "move", "user", "first", "--to", s.be2.Server, "--plain"), warning)
		wantText(t, notes(s.move(t, "first", move.StepDone, "--plain")), warning)
		undo := s.planOf(t, "move", "undo", "first")
		wantText(t, undo, warning)
		wantText(t, undo, "loses JMAP")
	})

	t.Run("everything of a user", func(t *testing.T) {
		u, _ := s.create(t, "hugo", mailuser.Size{})
		s.run(t, s.be1, "hugo", `SETMETADATA "" (/private/comment "mine")`)
		before := s.picture(t, u, s.be1)
		noError(t, filepath.WalkDir(filepath.Join(s.dir, "be1", "conf", "user"), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			if first, last, _ := strings.Cut(d.Name(), "."); userFiles[first] == "" && userFiles[strings.Split(last, ".")[0]] == "" {
				t.Errorf("what does a move do about %s?", path)
			}
			return nil
		}))
		wantText(t, s.plan(t, "hugo"), "ctl_conversationsdb -b")
		wantText(t, notes(s.move(t, "hugo", move.StepDone)), "ctl_conversationsdb -b -- hugo")
		s.wantPicture(t, u, s.be2, before)
		wantText(t, s.run(t, s.be2, "hugo", `GETMETADATA "" /private/comment`), `"mine"`)
	})

	t.Run("domain quotas", func(t *testing.T) {
		s.run(t, s.be1, "cyrus", "SETQUOTA @both.example (STORAGE 100)", "SETQUOTA @source.example (STORAGE 5000)")
		s.run(t, s.be2, "cyrus", "SETQUOTA @both.example (STORAGE 500000)", "SETQUOTA @target.example (STORAGE 7000)")
		for domain, limit := range map[string]string{"both.example": " 500000)", "source.example": " 5000)", "target.example": " 7000)"} {
			user := s.add(t, "ann@"+domain)
			for _, text := range []string{s.plan(t, user), notes(s.move(t, user, move.StepDone))} {
				if reset := strings.Contains(text, "quota -f"); reset != (domain == "target.example") {
					t.Errorf("%s: %s", user, text)
				}
			}
			wantText(t, s.run(t, s.be2, user, "GETQUOTAROOT INBOX"), limit)
		}
	})

	t.Run("groups", func(t *testing.T) {
		if !cyrus.AtLeast(t, 3, 12) {
			return
		}
		user := s.add(t, "member")
		s.run(t, s.be1, "cyrus", "SETUSERGROUP member group:staff")
		s.move(t, user, move.StepDone)
		wantText(t, s.run(t, s.be2, "cyrus", "GETUSERGROUP member"), "group:staff")
	})

	t.Run("cyr_deny", func(t *testing.T) {
		user := s.add(t, "barred")
		must[string](t)(s.be1.Exec("cyr_deny", "-m", "Suspended", user))
		wantText(t, s.plan(t, user), "is denied on "+s.be1.Server)
		wantText(t, s.move(t, user, move.StepFailed).Error, "cyr_deny -- barred on "+s.be2.Server)
		must[string](t)(s.be2.Exec("cyr_deny", "-m", "Suspended", user))
		s.finish(t, user, move.StepDone, "retry", user)
	})

	t.Run("scripts that depend on the source", func(t *testing.T) {
		for user, c := range map[string][2]string{
			"global": {`require "include"; include :global "spam";`, "includes a global script"},
			"team":   {`require "fileinto"; fileinto "Shared Folders/team";`, "outside their own folders"},
			"own":    {`require "fileinto"; fileinto "Lists/team";`, ""},
		} {
			s.activate(t, s.add(t, user), c[0])
			for _, text := range []string{s.plan(t, user), notes(s.move(t, user, move.StepDone))} {
				if wantText(t, text, c[1]); c[1] == "" && strings.Contains(text, "Sieve") {
					t.Errorf("%s needs no note: %s", user, text)
				}
			}
		}
	})

	t.Run("scripts and shared mailboxes", func(t *testing.T) {
		for name, c := range map[string][2]string{
			"filtered": {`SETMETADATA user/poster/new (/shared/vendor/cmu/cyrus-imapd/sieve "spam")`, "is filtered by a global Sieve script"},
			"posted":   {"SETACL user/poster/new " + s.add(t, "poster") + " lrp", "no longer file mail into it"},
			"quiet":    {"SETACL user/poster/new poster lr", ""},
		} {
			// Cyrus 3.6.1 fails an assertion on SETMETADATA of a shared mailbox (mboxlist.c, assert_namespacelocked).
			s.run(t, s.be1, "cyrus", "CREATE user/poster/new", "SETACL user/poster/new cyrus lrswipkxtean", "DELETEACL user/poster/new poster",
				c[0], "RENAME user/poster/new "+name)
			for _, text := range []string{s.planOf(t, "move", "mailbox", name, "--to", s.be2.Server), notes(s.moveShared(t, name, move.StepDone))} {
				if wantText(t, text, c[1]); c[1] == "" && strings.Contains(text, "Sieve") {
					t.Errorf("%s needs no note: %s", name, text)
				}
			}
		}
	})

	t.Run("scattered seen state", func(t *testing.T) {
		owner := s.add(t, "owner")
		s.fill(t, s.be1, owner, "INBOX", "many", 2047)
		s.run(t, s.be1, owner, "SETACL INBOX picky lrs")
		var even []string
		for uid := 2; uid <= 2048; uid += 2 {
			even = append(even, fmt.Sprint(uid))
		}
		s.run(t, s.be1, "picky", `SELECT "Other Users/owner"`, "STORE "+strings.Join(even, ",")+` +FLAGS.SILENT (\Seen)`, "UNSELECT")
		s.move(t, owner, move.StepDone)
		wantText(t, s.run(t, s.be2, "picky", `STATUS "Other Users/owner" (UNSEEN)`), "UNSEEN 1024")
	})

	t.Run("size of deleted folders", func(t *testing.T) {
		user := s.add(t, "tidy")
		s.run(t, s.be1, "cyrus", "SETQUOTA user/tidy (STORAGE 100000)")
		s.run(t, s.be1, user, "CREATE old")
		s.fill(t, s.be1, user, "old", "old", 100)
		s.run(t, s.be1, user, "DELETE old")
		if m := s.move(t, user, move.StepDone); m.Bytes < 100*200 {
			t.Errorf("planned as %d bytes", m.Bytes)
		}
	})

	t.Run("damage at the source", func(t *testing.T) {
		for user, damage := range map[string]func(file string) error{
			"nofile":  os.Remove,
			"corrupt": func(file string) error { return os.WriteFile(file, []byte("Subject: other\r\n\r\n"), 0o600) },
			"noindex": func(file string) error { return os.Remove(filepath.Join(filepath.Dir(file), "cyrus.index")) },
		} {
			for user, flags := range map[string][]string{user: nil, "plain" + user: {"--plain"}} {
				t.Run(user, func(t *testing.T) {
					s.run(t, s.be1, "cyrus", "CREATE user/"+user, "CREATE user/"+user+"/work")
					s.fill(t, s.be1, user, "work", "mail-of-"+user, 1)
					noError(t, damage(s.messageFile(t, user)))
					m := s.move(t, user, move.StepFailed, flags...)
					for _, want := range []string{s.be1.Server + " cannot read", "user." + user + ".work", "reconstruct -G -R -- user/" + user + "/work"} {
						wantText(t, m.Error, want)
					}
					if m.HoldSeconds > 0 && flags == nil {
						t.Errorf("%s was locked out", user)
					}
					must[string](t)(s.be1.Exec("reconstruct", "-G", "-R", "user/"+user+"/work"))
					s.finish(t, user, move.StepDone, "retry", user)
					if !strings.HasSuffix(user, "nofile") {
						wantText(t, s.run(t, s.be2, user, "STATUS work (MESSAGES)"), "MESSAGES 1")
					}
				})
			}
		}
	})

	t.Run("damage in a shared mailbox", func(t *testing.T) {
		s.run(t, s.be1, "cyrus", "CREATE news", "SETACL news cyrus lrsi")
		s.fill(t, s.be1, "cyrus", "news", "mail-of-news", 1)
		noError(t, os.Remove(s.messageFile(t, "news")))
		wantText(t, s.moveShared(t, "news", move.StepFailed).Error, s.be1.Server+" cannot read the message with UID 1 in news")
	})

	t.Run("content that the target cannot store", func(t *testing.T) {
		for user, flags := range map[string][]string{"regex": nil, "plainregex": {"--plain"}} {
			t.Run(user, func(t *testing.T) {
				s.activate(t, s.add(t, user), `require "regex"; if header :regex "subject" "a+" { stop; }`)
				m := s.move(t, user, move.StepFailed, flags...)
				wantText(t, m.Error, "user."+user+".#sieve")
				if wantText(t, m.Error, "log"); m.Attempts > 3+len(flags) { // XFER names no folder
					t.Errorf("%d attempts", m.Attempts)
				}
			})
		}
	})

	t.Run("the keyword NIL", func(t *testing.T) {
		user := s.add(t, "keyword")
		s.run(t, s.be1, user, "SELECT INBOX", "STORE 1 +FLAGS (NIL)", "UNSELECT")
		s.move(t, user, move.StepDone)
		wantText(t, s.run(t, s.be2, user, "EXAMINE INBOX", "SEARCH KEYWORD NIL"), "* SEARCH 1")
	})
}

// The target builds its DAV index and its alarms from the folders, and the source drops the alarms.
func TestMoveCarriesCalendars(t *testing.T) {
	t.Parallel()
	const python = "/usr/bin/python3"
	if cyrus.Require(t, python); !cyrus.HasHTTP() {
		t.Skip("this Cyrus has no httpd")
	}
	s := startCarrySite(t, cyrus.Options{Users: []string{"cal"}, HTTP: true})
	user := s.add(t, "cal")
	request := func(n *cyrus.Node, method, body string, want int) {
		t.Helper()
		url := "http://" + n.Addr(cyrus.HTTPPort) + "/dav/calendars/user/cal/Default/dentist.ics"
		req := must[*http.Request](t)(http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body)))
		req.SetBasicAuth(user, "labpass")
		req.Header.Set("Content-Type", "text/calendar")
		res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		noError(t, err)
		defer res.Body.Close()
		if res.StatusCode != want {
			t.Fatalf("%s at %s: %s", method, n.Name, res.Status)
		}
	}
	start := time.Now().UTC().Add(time.Hour)
	request(s.be1, "PUT", strings.Join([]string{"BEGIN:VCALENDAR", "VERSION:2.0", "PRODID:-//murder//test//EN", "BEGIN:VEVENT", "UID:dentist",
		"DTSTAMP:20240101T090000Z", start.Format("DTSTART:20060102T150405Z"), "DURATION:PT1H", "SUMMARY:dentist",
		"BEGIN:VALARM", "ACTION:DISPLAY", "DESCRIPTION:dentist", "TRIGGER:-PT5M", "END:VALARM", "END:VEVENT", "END:VCALENDAR", ""}, "\r\n"), http.StatusCreated)
	must[string](t)(s.be1.Exec("calalarmd", "-t", fmt.Sprint(time.Now().Unix()+60)))
	s.move(t, user, move.StepDone)
	request(s.be2, "GET", "", http.StatusOK)
	for n, want := range map[*cyrus.Node]string{s.be1: "0", s.be2: "1"} {
		const count = `import sqlite3, sys; print(*sqlite3.connect(sys.argv[1]).execute("SELECT count(*) FROM events").fetchone(), end="")`
		if got := must[string](t)(n.Exec(python, "-c", count, filepath.Join(s.dir, n.Name, "conf", "caldav_alarm.sqlite3"))); got != want {
			t.Errorf("%s has %s alarms, want %s", n.Name, got, want)
		}
	}
}

// What a moved user has read in a shared mailbox of the source also stays on the source's replica.
func TestMoveKeepsSeenOnReplica(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"u1"}, Backends: 3})
	s.as(t, s.be1, "cyrus", "CREATE user.u1", "CREATE news", "SETACL news u1 lrsi")
	c := must[*imapline.Conn](t)(mailuser.User{Name: "u1"}.Login(s.be1.Addr(cyrus.IMAPPort)))
	noError(t, mailuser.Fill(c, "news", "news", 6, 300))
	c.Close()
	s.as(t, s.be1, "u1", "SELECT news", `STORE 1:3 +FLAGS.SILENT (\Seen)`, "UNSELECT")
	s.awaitReplicated(t)
	s.ctl(t, "move", "user", "u1", "--to", s.rig.Node("be3").Server, "--now", "--yes")
	s.awaitReplicated(t)
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		wantText(t, s.as(t, n, "u1", "STATUS news (UNSEEN)"), "UNSEEN 3")
	}
}
