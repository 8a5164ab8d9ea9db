//go:build cyrus

package moves

import (
	"encoding/base64"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// change is a command other than new mail. send reports whether it was acknowledged, and done whether a server has it.
type change struct {
	name string
	send func() bool
	done func(*cyrus.Node) bool
}

// changeSite has kim, lee and max on a synchronous pair, and a third backend.
type changeSite struct{ uploadSite }

func (s changeSite) session(t *testing.T, user string, commands ...string) *imapline.Conn {
	c, err := imapline.Login(s.Addr("f1", "imap"), user, "labpass")
	noError(t, err)
	t.Cleanup(func() { c.Close() })
	for _, command := range commands {
		_, err = c.OK("%s", command)
		noError(t, err)
	}
	return c
}

var flagLists = regexp.MustCompile(`\* (FLAGS|OK \[PERMANENTFLAGS) .*`)

// shows returns a test of whether the response to some queries contains a text, or lacks one that begins with "!".
func (s changeSite) shows(t *testing.T, user, text string, queries ...string) func(*cyrus.Node) bool {
	text, lacks := strings.CutPrefix(text, "!")
	return func(n *cyrus.Node) bool {
		return strings.Contains(flagLists.ReplaceAllString(s.as(t, n, user, queries...), ""), text) != lacks
	}
}

func appendTo(mailbox, flags string) string {
	message := mailuser.Message("changed", 300)
	return fmt.Sprintf("APPEND %s (%s) {%d+}\r\n%s", mailbox, flags, len(message), message)
}

// imapChanges gives each command a selected mailbox of its own, BOX, with one message.
func (s changeSite) imapChanges(t *testing.T) (list []change) {
	for i, c := range []struct{ user, box, flags, command, query, text string }{
		{"kim", "INBOX.", "", `STORE 1 +FLAGS (\Flagged)`, "FETCH 1 FLAGS", `\Flagged`},
		{"kim", "INBOX.", "", "FETCH 1 BODY[]", "FETCH 1 FLAGS", `\Seen`},
		{"kim", "shared", "", "FETCH 1 RFC822", "FETCH 1 FLAGS", `\Seen`},
		{"kim", "shared", "", `UID STORE 1 +FLAGS.SILENT (\Seen)`, "FETCH 1 FLAGS", `\Seen`},
		{"kim", "INBOX.", `\Deleted`, "EXPUNGE", "NOOP", "* 0 EXISTS"},
		{"kim", "INBOX.", `\Deleted`, "CLOSE", "NOOP", "* 0 EXISTS"},
		{"kim", "INBOX.", "", "MOVE 1 elsewhere", "NOOP", "* 0 EXISTS"},
		{"kim", "INBOX.", "", "CREATE BOX.new", `LIST "" BOX.*`, "BOX.new"},
		{"kim", "INBOX.", "", "DELETE BOX.old", `LIST "" BOX.*`, "!BOX.old"},
		{"kim", "INBOX.", "", "RENAME BOX.old BOX.new", `LIST "" BOX.*`, "BOX.new"},
		{"kim", "INBOX.", "", "SETACL BOX lee lr", "GETACL BOX", "lee lr"},
		{"kim", "INBOX.", "", "SUBSCRIBE BOX.old", `LSUB "" BOX.*`, "BOX.old"},
		{"kim", "INBOX.", "", `SETMETADATA BOX (/private/comment "noted")`, "GETMETADATA BOX /private/comment", "noted"},
		{"kim", "INBOX.", "", `SETMETADATA "" (/private/comment "noted")`, `GETMETADATA "" /private/comment`, "noted"},
		{"cyrus", "shared", "", "SETQUOTA BOX (STORAGE 4711)", "GETQUOTAROOT BOX", "4711"},
	} {
		box := fmt.Sprint(c.box, "box", i)
		named := strings.NewReplacer("BOX", box).Replace
		if c.box == "shared" {
			s.as(t, s.be1, "cyrus", "CREATE "+box, "SETACL "+box+" anyone lrswite")
		} else {
			s.as(t, s.be1, "kim", "CREATE "+box, "CREATE "+box+".old")
		}
		s.as(t, s.be1, c.user, appendTo(box, c.flags))

		conn := s.session(t, c.user, "SELECT "+box)
		list = append(list, change{named(c.command), func() bool {
			_, err := conn.OK("%s", named(c.command))
			return err == nil
		}, s.shows(t, c.user, named(c.text), "EXAMINE "+box, named(c.query))})
	}
	return list
}

func (s changeSite) lineChange(t *testing.T, service, command string, done func(*cyrus.Node) bool, before ...string) change {
	c, err := dialLines(s.Addr("f1", service))
	noError(t, err)
	t.Cleanup(func() { c.Close() })
	noError(t, pairCheck(c.run(t, before...) == len(before), before))
	return change{command, func() bool { return c.run(t, command) == 1 }, done}
}

func (s changeSite) otherChanges(t *testing.T) []change {
	s.as(t, s.be1, "lee", appendTo("INBOX", ""))
	if !uploadKinds["event"](s.uploadSite, t, "doomed") {
		t.Fatal("the event was refused")
	}
	const calendar = "user.kim.#calendars.Default"
	s.as(t, s.be1, "cyrus", "SETACL "+calendar+" cyrus lr")

	return []change{
		s.lineChange(t, "pop3", "QUIT", s.shows(t, "lee", "* 0 EXISTS", "EXAMINE INBOX"), "", "USER lee", "PASS labpass", "DELE 1"),
		s.lineChange(t, "sieve", `DELETESCRIPT "doomed"`,
			func(n *cyrus.Node) bool {
				return len(must[[]byte](t)(exec.Command("find", n.Dir(), "-name", "doomed.bc").Output())) == 0
			},
			"", `AUTHENTICATE "PLAIN" "`+base64.StdEncoding.EncodeToString([]byte("\x00max\x00labpass"))+`"`, `PUTSCRIPT "doomed" "keep;"`),
		{"DAV DELETE", func() bool {
			_, ok := s.request(t, "DELETE", kimsCalendar+"doomed.ics", "", "")
			return ok
		}, s.shows(t, "cyrus", "MESSAGES 0", "STATUS "+calendar+" (MESSAGES)")},
		{"first login", func() bool {
			c, err := imapline.Login(s.Addr("f1", "imap"), "new", "labpass")
			return err == nil && c.Close() == nil
		}, s.shows(t, "cyrus", "user.new", `LIST "" user.new`)},
	}
}

// testWaiting pauses the replica until the backend has made all changes.
func (s changeSite) testWaiting(t *testing.T) {
	changes := append(s.imapChanges(t), s.otherChanges(t)...)
	s.awaitReplicated(t)
	for _, c := range changes {
		if c.done(s.be2) {
			t.Fatalf("%s: the replica seems to have it already", c.name)
		}
	}

	var running sync.WaitGroup
	var resumed atomic.Bool
	defer running.Wait()
	noError(t, s.be2.Pause())
	defer func() { resumed.Store(true); noError(t, s.be2.Resume()) }()
	for _, c := range changes {
		running.Go(func() {
			if !c.send() {
				t.Errorf("%s was not acknowledged", c.name)
			} else if !resumed.Load() || !c.done(s.be2) {
				t.Errorf("%s%s was acknowledged before the replica had it", safety.Violation, c.name)
			}
		})
	}
	for _, c := range changes {
		pairAwait(t, "be1 has executed "+c.name, func() error { return pairCheck(c.done(s.be1), "not yet") })
	}

	s.session(t, "kim", "SELECT INBOX.box1", "FETCH 1 BODY[]", "FETCH 1 (FLAGS BODY.PEEK[])", "SEARCH ALL", "UNSELECT") // reads do not wait
}

func (s changeSite) changes(t *testing.T, result string) float64 {
	return s.sum(t, fmt.Sprintf("murder_sync_changes_total{backend=%q,result=%q}", s.be1.Server, result), "f1")
}

func (s changeSite) testTransfer(t *testing.T) {
	be3 := s.rig.Node("be3")
	s.as(t, be3, "cyrus", "CREATE user.ned")
	s.as(t, be3, "ned", appendTo("INBOX", ""))
	s.session(t, "cyrus", "XFER user.ned "+string(s.be1.Server))
	s.wantCopies(t, s.be2, "ned", "INBOX", 1, "changed")
}

// storeMany pipelines commands that each change a flag.
func storeMany(t testing.TB, c *imapline.Conn) time.Duration {
	var pipeline strings.Builder
	for i := range 200 {
		fmt.Fprintf(&pipeline, "s%d STORE 1 %cFLAGS (\\Answered)\r\n", i, "-+"[i%2])
	}
	began := time.Now()
	noError(t, c.Raw(pipeline.String()))
	r, err := c.Answer("s199")
	noError(t, err)
	noError(t, pairCheck(r.Status == "OK", r.Text))
	return time.Since(began)
}

func (s changeSite) testPipeline(t *testing.T) {
	c, before := s.session(t, "kim", "SELECT INBOX.box0"), s.changes(t, "replicated")
	took := storeMany(t, c)
	if waits := s.changes(t, "replicated") - before; waits < 1 || waits > 10+took.Seconds() {
		t.Errorf("%v waits for the replica", waits)
	}
	if !s.shows(t, "kim", `\Answered`, "EXAMINE INBOX.box0", "FETCH 1 FLAGS")(s.be2) {
		t.Error(safety.Violation + "the replica lacks the last change")
	}
}

// With require, a change works without the replica, but the pair is then not protected.
func (s changeSite) testOneCopy(t *testing.T) {
	c := s.session(t, "kim", "SELECT INBOX.box0")
	if s.changes(t, "unprotected") != 0 {
		t.Error("earlier changes had one copy")
	}
	s.be2.Kill()
	_, err := c.OK(`STORE 1 +FLAGS (\Draft)`)
	noError(t, err)
	if s.changes(t, "unprotected") != 1 || s.writes(t, "unprotected") != 0 {
		t.Error("the change was not counted as one")
	}

	s.be1.Kill()
	noError(t, s.be2.Start())
	s.refused(t, "No message was acknowledged with one copy", "backend", "fail-over", s.be1.Server, "--is-off")
}

func startChangeSite(t testing.TB) changeSite {
	if !cyrus.HasHTTP() {
		cyrus.Lacking(t, "cyrus-caldav")
	}
	h := harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "imap.autocreate=true", "--set", `imap.place_on=["be1.rig.test"]`}}
	s := startRelaySite(t, h, cyrus.Options{Backends: 3, HTTP: true, Users: []string{"kim", "lee", "max", "new"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee", "CREATE user.max")
	s.as(t, s.rig.Node("be3"), "cyrus", "CREATE elsewhere", "SETACL elsewhere kim lrswite")
	return changeSite{uploadSite{modeSite{s}}}
}

func TestChangesWaitForTheReplica(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	s := startChangeSite(t)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "require")
	s.wantProtected(t, "first")
	_ = t.Run("waiting", s.testWaiting) && t.Run("transfer", s.testTransfer) && t.Run("pipeline", s.testPipeline) &&
		t.Run("one copy", s.testOneCopy)
}

func TestScriptThatTheReplicaWouldRefuse(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	o := cyrus.Options{Users: []string{"kim"}, Conf: map[string][]string{"be2": {"sieve_extensions: fileinto"}}}
	s := changeSite{uploadSite{modeSite{startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, o)}}}
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")
	s.wantProtected(t, "first")

	kim := mailuser.User{Name: "kim"}
	_, err := kim.Sieve(s.Addr("f1", "sieve"), `PUTSCRIPT "a" "require \"regex\"; keep;"`)
	if err == nil || !strings.Contains(err.Error(), "replica lacks") {
		t.Errorf("the script was not refused: %v", err)
	}
	_, err = kim.Sieve(s.Addr("f1", "sieve"), `PUTSCRIPT "a" "require \"fileinto\"; keep;"`)
	noError(t, err)
	s.wantProtected(t, "second")
}
