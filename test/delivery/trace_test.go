//go:build cyrus

package delivery

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"murder/cluster/admin"
)

// capture returns the group of a pattern's first match.
func capture(t *testing.T, pattern, text string) string {
	t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("no %s in\n%s", pattern, text)
	}
	return m[1]
}

const suggested = `next: murderctl (.*)`

func (w *world) activate(t *testing.T, user, script string) {
	t.Helper()
	s := dialSieve(t, w.cluster.Addr("f1", "sieve"))
	s.say(s.login("", user), "OK")
	s.say(fmt.Sprintf("PUTSCRIPT \"rules\" {%d+}\r\n%s\r\n", len(script), script), "OK")
	s.say("SETACTIVE \"rules\"\r\n", "OK")
	s.say("LOGOUT\r\n", "OK")
}

// Each case takes one command, and at most the one that it suggests.
func TestTrace(t *testing.T) {
	t.Parallel()
	w := newWorld(t, options{flags: []string{"--set", `f1/socketmap.domains=["example.org"]`}})
	host, port := hostPort(t, w.cluster.Addr("f2", "lmtp"))
	p := w.startPostfix(t, "[127.0.0.1]:24", "["+host+"]:"+port, "inet:127.0.0.1:7404", "unix:"+w.socket("map"))
	w.activate(t, "alice", `require ["fileinto", "ereject"];
if header :contains "subject" "filed" { fileinto "INBOX.Work"; }
if header :contains "subject" "lost" { discard; }
if header :contains "subject" "unwanted" { ereject "private words"; }
`)

	t.Run("filed", func(t *testing.T) {
		p.send(letter("filed", "x\r\n"), "alice@example.org")
		out := w.cluster.AwaitOutput(t, "c1", "trace alice@example.org", "delivered", "f2 -> be1.rig.test", "250 2.1.5", "Session", "2 frontends are complete since")
		w.cluster.AwaitOutput(t, "c1", capture(t, suggested, out), `alice has the message in "INBOX.Work"`, `files some mail into "INBOX.Work" (line 2)`)
		w.cluster.AwaitOutput(t, "c2", "events --kind admin", "mail of alice", "was searched (message_id filed@example.org)")

		status, err := signOn(t, w.be1, "alice").OK("STATUS INBOX.Work (RECENT UNSEEN)")
		if err != nil || !strings.Contains(strings.Join(status.Lines, " "), "RECENT 1 UNSEEN 1") {
			t.Errorf("the search has changed flags: %v, %v", status, err)
		}

		queueID := capture(t, `Queue ID +(\S+)`, out)
		eventually(t, func() error {
			log, err := os.ReadFile(p.dir + "/log")
			if !regexp.MustCompile(queueID + `: to=<alice.*SESSIONID=<` + regexp.QuoteMeta(capture(t, `Session +(\S+)`, out)) + ">").Match(log) {
				return fmt.Errorf("Postfix's log has other IDs (%w):\n%s", err, log)
			}
			return nil
		})
		for _, query := range []string{queueID, "<FILED@example.org>", "--from @example.net --to alice --since 1h"} {
			w.cluster.AwaitOutput(t, "f1", "trace "+query, "filed@example.org")
		}
		w.cluster.AwaitOutput(t, "f1", "trace --locate "+queueID, "only a coordinator")
	})

	t.Run("discarded", func(t *testing.T) {
		p.send(letter("lost", "x\r\n"), "alice@example.org")
		if err := signOn(t, w.be1, "alice").Append("INBOX", letter("not-lost", "x\r\n")); err != nil { // its ID contains the other
			t.Fatal(err)
		}
		out := w.cluster.AwaitOutput(t, "c1", "trace lost@example.org", "delivered")
		w.cluster.AwaitOutput(t, "c1", capture(t, suggested, out), "not found in 2 folders of alice", `"rules" discards some mail in line 3`)
	})

	t.Run("rejected", func(t *testing.T) {
		dialMTA(t, "tcp", w.cluster.Addr("f1", "lmtp")).transaction("<>", letter("unwanted", "x\r\n"), []string{"<alice>"}, "550 ")
		out := w.cluster.AwaitOutput(t, "c1", "trace --from <> -o json", "Refused by a filter")
		if strings.Contains(out, "private words") {
			t.Error("the script's text was kept")
		}
	})

	t.Run("unrecorded, with unusual IDs", func(t *testing.T) {
		alice := signOn(t, w.be1, "alice")
		w.admin(t, w.be1, `CREATE "user.alice.Alte Entw&APw-rfe"`)
		for _, id := range []string{`"a\b"{3}%*@[10.0.0.1]`, "größe@example.org", strings.Repeat("long", 100) + "@example.org"} {
			if err := alice.Append("INBOX.Alte Entw&APw-rfe", "message-id:\r\n <"+id+"> (comment)\r\n\r\nx\r\n"); err != nil {
				t.Fatal(err)
			}
			w.cluster.AwaitOutput(t, "c1", "trace --locate --to Alice@example.org --message-id "+id, `has the message in "INBOX.Alte Entwürfe"`)
		}
	})

	t.Run("duplicate", func(t *testing.T) {
		deliver := func(frontend, queueID, message string) {
			dialMTA(t, "tcp", w.cluster.Addr(frontend, "lmtp")).transaction("<a@example.net>",
				"Received: by mx id "+queueID+"; date\r\n"+message, []string{"<dave>"}, "250 ")
		}
		dave := signOn(t, w.be1, "dave")
		run := func(command, want string) {
			t.Helper()
			if got, err := dave.OK("%s", command); err != nil || !strings.Contains(strings.Join(got.Lines, " "), want) {
				t.Fatalf("%s: got %v (%v), want %s", command, got, err, want)
			}
		}

		deliver("f1", "FIRST", letter("twice", "one\r\n"))
		deliver("f2", "SECOND", letter("twice", "two\r\n"))
		run("STATUS INBOX (MESSAGES)", "MESSAGES 1)")
		t.Log(w.cluster.AwaitOutput(t, "c1", "trace SECOND --locate", "a message with this ID", "(queue ID SECOND) as a duplicate"))
		w.cluster.AwaitOutput(t, "f2", "trace SECOND", "Cyrus may have dropped it")

		run("SELECT INBOX", "1 EXISTS")
		run(`STORE 1 +FLAGS (\Deleted)`, "Deleted")
		run("CLOSE", "")
		deliver("f1", "THIRD", letter("twice", "three\r\n"))
		w.cluster.AwaitOutput(t, "c1", "trace THIRD --locate", "not found", "(queue ID THIRD) as a duplicate")

		deliver("f1", "REDATED", strings.Replace(letter("twice", "four\r\n"), "10:00:00", "10:00:01", 1))
		run("STATUS INBOX (MESSAGES)", "MESSAGES 1)")
		for _, stored := range []string{"FIRST", "REDATED"} {
			if out := w.cluster.AwaitOutput(t, "c1", "trace "+stored, "delivered"); strings.Contains(out, "dropped") {
				t.Errorf("got %s", out)
			}
		}
	})

	t.Run("IDs as Postfix logs them", func(t *testing.T) {
		for name, form := range map[string]string{"bare": "%s", "comment": "%s (added)", "folded": "%s\r\n\t(added)", "double": "<<%s>>"} {
			id := name + "@example.org"
			p.send(strings.Replace(letter(name, "x\r\n"), "<"+id+">", fmt.Sprintf(form, id), 1), "alice@example.org")
			out := w.cluster.AwaitOutput(t, "c1", "trace "+id, "delivered")
			w.cluster.AwaitOutput(t, "c1", capture(t, suggested, out), `alice has the message in "INBOX"`)

			eventually(t, func() error {
				log, _ := os.ReadFile(p.dir + "/log")
				logged := string(regexp.MustCompile("message-id=.*" + id + ".*").Find(log))
				_, err := w.cluster.Murderctl(t.Context(), "c1", "trace", logged)
				return err
			})
		}
	})

	t.Run("restart", func(t *testing.T) {
		if err := errors.Join(w.cluster.Stop("f2"), w.cluster.Start("f2")); err != nil {
			t.Fatal(err)
		}
		w.cluster.AwaitOutput(t, "c1", "trace SECOND", "f2 -> be1", "may have dropped it", "2 frontends are complete since")
		w.cluster.AwaitOutput(t, "c1", "user status alice -o json", "filed@example.org")
	})

	t.Run("over quota", func(t *testing.T) {
		if err := signOn(t, w.be2, "bob").Append("INBOX", letter("fill", strings.Repeat("full\r\n", 300))); err != nil {
			t.Fatal(err)
		}
		w.admin(t, w.be2, "SETQUOTA user.bob (STORAGE 1)")
		p.send(letter("big", "x\r\n"), "bob@example.org")
		out := w.cluster.AwaitOutput(t, "c1", "trace big@example.org", "deferred", "452 4.2.2 Over quota", "Session")
		w.cluster.AwaitOutput(t, "c1", capture(t, suggested, out), "the mailbox is over quota")
	})

	t.Run("misspelled", func(t *testing.T) {
		p.send(letter("typo", "x\r\n"), "carlo@example.org")
		w.cluster.AwaitOutput(t, "c1", "trace carol@example.org", "similar addresses", "refused  carlo@example.org", "socketmap: no such mailbox")
		w.cluster.AwaitOutput(t, "c1", "user status carlo@example.org", "socketmap: no such mailbox")
	})

	t.Run("an agent learns no correspondents", func(t *testing.T) {
		host := w.net.Host(70)
		if err := w.cluster.Join(t.Context(), "a1", "agent", host, fmt.Sprintf("[mupdate]\nlisten = [%q]\n", host+":3905")); err != nil {
			t.Fatal(err)
		}

		w.cluster.AwaitOutput(t, "a1", "trace alice", "an agent cannot trace")
		out := w.cluster.AwaitOutput(t, "a1", "user status alice -o json", `"delivered"`, "an agent may not read it")
		if regexp.MustCompile(`sender@|filed@|fileinto`).MatchString(out) {
			t.Errorf("got %s", out)
		}
	})

	t.Run("a frontend is down", func(t *testing.T) {
		if err := w.cluster.Kill("f2"); err != nil {
			t.Fatal(err)
		}
		w.cluster.AwaitOutput(t, "c1", "trace filed@example.org", "No recorded delivery", "without node f2")
	})

	t.Run("after the crash", func(t *testing.T) {
		if err := w.cluster.Start("f2"); err != nil {
			t.Fatal(err)
		}
		t.Log(w.cluster.AwaitOutput(t, "c1", "trace filed@example.org", "delivered", "f2 may lack records", "otherwise complete"))
	})

	t.Run("turned off", func(t *testing.T) {
		pattern := filepath.Join(w.cluster.Dir, "f2", "data", "trace", "*")
		if files, _ := filepath.Glob(pattern); len(files) == 0 {
			t.Fatalf("no %s", pattern)
		}

		file := w.cluster.Env("F2_CONFIG")
		text, err := os.ReadFile(file)
		err = errors.Join(err, os.WriteFile(file, append(text, "\n[trace]\nkeep = \"0s\"\n"...), 0o600))
		if err := errors.Join(err, w.cluster.Signal("f2", syscall.SIGHUP)); err != nil {
			t.Fatal(err)
		}
		eventually(t, func() error {
			if files, _ := filepath.Glob(pattern); len(files) > 0 {
				return fmt.Errorf("left: %s", files)
			}
			return nil
		})
		w.cluster.AwaitOutput(t, "c1", "trace filed@example.org", "No recorded delivery")
	})
}

func TestUserStatusExplains(t *testing.T) {
	t.Parallel()
	w := newWorld(t, options{unix: true, flags: []string{"--user", "erin.b:" + password}})

	t.Run("scripts", func(t *testing.T) {
		w.cluster.AwaitOutput(t, "c1", "user status bob", "accepts the recipient.\n")
		if names, err := signOn(t, w.be2, w.rig.Admin()).List("user/bob*"); err != nil || len(names) != 1 {
			t.Errorf("after the check, bob has %q (%v)", names, err)
		}

		w.activate(t, "bob", "discard;")
		w.cluster.AwaitOutput(t, "f1", "user status bob", `bob cannot receive mail: the active Sieve script "rules" discards all mail in line 1.`)
		w.activate(t, "bob", `redirect "bob@elsewhere.example";`)
		w.cluster.AwaitOutput(t, "c1", "user status bob", `change folders. The active Sieve script "rules" forwards all mail to "bob@elsewhere.example" (line 1).`)
		w.activate(t, "bob", `require "enotify"; notify :message "private" "mailto:eve@elsewhere.example";`)
		w.cluster.AwaitOutput(t, "c1", "user status bob", `a notification about all mail to "mailto:eve@elsewhere.example"`)
	})

	t.Run("deleted", func(t *testing.T) {
		w.admin(t, w.be1, "SETACL user/alice "+w.rig.Admin()+" x", "DELETE user/alice")
		out := w.cluster.AwaitOutput(t, "c1", "user status alice@example.org", "alice cannot log in: the user was deleted on 2")
		w.cluster.AwaitOutput(t, "c1", capture(t, suggested, out)+" --yes")
		w.cluster.AwaitOutput(t, "c1", "user status alice", "alice can log in, receive mail", "Folders: 2")
	})

	t.Run("renamed", func(t *testing.T) {
		w.admin(t, w.be1, "RENAME user/dave user/david.b")
		w.cluster.AwaitOutput(t, "f2", "user status dave", "the user was renamed to david.b on 2", "next: murderctl user status david.b")
	})

	t.Run("new", func(t *testing.T) {
		out := w.cluster.AwaitOutput(t, "c1", "user status erin.b", "the user has no inbox")
		w.cluster.AwaitOutput(t, "c1", strings.ReplaceAll(capture(t, suggested, out), "'", ""))
		w.cluster.AwaitOutput(t, "c1", "user status erin.b", "erin.b can log in, receive mail")
	})

	t.Run("slow backend", func(t *testing.T) {
		if err := w.be1.Pause(); err != nil {
			t.Fatal(err)
		}
		defer w.be1.Resume()
		w.cluster.AwaitOutput(t, "c1", "user status alice", "backend be1.rig.test did not respond in time", "next: murderctl backend check be1.rig.test")
	})

	t.Run("logins that the backend fails", func(t *testing.T) {
		if err := w.be2.Stop(); err != nil {
			t.Fatal(err)
		}
		for range 10 {
			s := dialSieve(t, w.cluster.Addr("f1", "sieve"))
			s.say(s.login("", "carol"), "NO (TRYLATER)")
		}
		w.cluster.AwaitOutput(t, "c1", "user status carol", "10 of the last 10 ManageSieve logins failed, the latest with: backend unavailable")
	})
}

// tracesQueueID checks that an ID from an MTA's log leads to one message.
func (w *world) tracesQueueID(t *testing.T, queueID, messageID string) {
	t.Helper()
	var trace admin.Trace
	out := w.cluster.AwaitOutput(t, "c1", "trace -o json --queue-id "+queueID, messageID)
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&trace); err != nil {
		t.Fatal(err)
	}

	for _, d := range trace.Deliveries {
		if d.QueueID != queueID || d.MessageID != messageID {
			t.Errorf("got %+v", d)
		}
	}
}
