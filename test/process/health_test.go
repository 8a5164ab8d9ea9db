package process

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	api "murder/cluster/admin"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mupdateline"
)

func TestWhatOperatorsAreTold(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Coordinators: 3, Frontends: 1, Moves: true})
	// says repeats a command until its exit code is 0 or not, and its output has the parts, except those after a "!".
	says := func(t *testing.T, node, command string, succeeds bool, parts ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for ; ; time.Sleep(100 * time.Millisecond) {
			out, err := c.Murderctl(t.Context(), node, strings.Fields(command)...)
			text, good := fmt.Sprint(string(out), err), (err == nil) == succeeds
			for _, part := range parts {
				part, unwanted := strings.CutPrefix(part, "!")
				good = good && strings.Contains(text, part) != unwanted
			}
			if good {
				return string(out)
			} else if ctx.Err() != nil {
				t.Fatalf("%s, want %q:\n%s", command, parts, text)
			}
		}
	}
	writer, err := mupdateline.Login(c.Addr("c1", "mupdate"), "cyrus", "labpass")
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	write := func(t *testing.T, verb string, args ...string) {
		t.Helper()
		if _, err := writer.Do(verb, args...); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.AwaitBackends(t.Context()); err != nil {
		t.Fatal(err)
	}
	root, err := imapline.Login(c.Addr("f1", "imap"), "cyrus", "labpass")
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if _, err := root.OK("CREATE user.u1"); err != nil {
		t.Fatal(err)
	}
	var u1 api.UserStatus
	if err := json.Unmarshal([]byte(says(t, "c1", "user status u1 -o json", true)), &u1); err != nil {
		t.Fatal(err)
	}

	t.Run("status", func(t *testing.T) {
		says(t, "f1", "status", true, "3 of 3 voters respond, 1 can fail", "1 of 1 frontend up", u1.Backend+": up, 1 user", "No problems found.",
			"no node has scheduled backups", "no node backs up the mail")
		says(t, "c1", "status -o json", true, `"ok": true`, `"jobs": []`, `"users": 1`)
		says(t, "c1", "user list --server nosuch", false, "no backend")
	})
	t.Run("an address as the login name", func(t *testing.T) {
		says(t, "c1", "user status u1@example.org", true, "u1@example.org is not a login name; use u1.")
		if _, err := imapline.Login(c.Addr("f1", "imap"), "U1@example.org", "labpass"); err == nil {
			t.Fatal("the address was accepted")
		}
		says(t, "c1", "user status u1@example.org", false, "u1@example.org is not a login name; use u1.", "failed: unknown user, as u1@example.org", "!can log in")
		says(t, "c1", "user status u1", true, "It was tried as u1@example.org; the login name is u1.")
	})
	t.Run("a coordinator runs the test that it suggests", func(t *testing.T) {
		says(t, "c2", "user status nobody", false, "murderctl user test nobody")
		says(t, "c2", "user test nobody", false, "may not log in", "tested on f1")
		says(t, "c2", "user test u1", true, "is known as u1")
	})
	t.Run("Sieve scripts are no folder", func(t *testing.T) {
		write(t, "ACTIVATE", "user.u1.#sieve", u1.Backend+"!default", "u1\tlrs\t")
		says(t, "c1", "user status u1", true, fmt.Sprintf("Folders: %d.", u1.Count))
		write(t, "DELETE", "user.u1.#sieve")
	})
	t.Run("a wrong servername is forgotten with its last record", func(t *testing.T) {
		typo := strings.TrimSuffix(c.Addr("f1", "imap"), ":1143") + ":1" // nothing listens there
		series := `murder_backend_up{backend="` + typo + `"}`
		exported := func() bool {
			all, err := c.Metrics(t.Context(), "f1")
			_, ok := all[series]
			return ok || err != nil
		}
		write(t, "ACTIVATE", "user.u2", typo+"!default", "u2\tlrs\t")
		says(t, "c1", "doctor", false, "problem backend "+typo+": is an unknown server", "1 user cannot read mail")
		says(t, "c1", "user status u2", false, "u2 cannot read mail right now", "unknown server")
		if !exported() {
			t.Error("no " + series)
		}
		write(t, "DELETE", "user.u2")
		says(t, "c1", "doctor", true, "!backend "+typo)
		says(t, "c1", "backend list", true, "!"+typo)
		for deadline := time.Now().Add(20 * time.Second); exported(); time.Sleep(100 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal(series + " stays")
			}
		}
	})
	t.Run("drain and removal", func(t *testing.T) {
		var list api.BackendList
		if err := c.MurderctlJSON(t.Context(), "c1", &list, "backend", "list"); err != nil {
			t.Fatal(err)
		}
		empty := list.Backends[0].Server
		if empty == u1.Backend {
			empty = list.Backends[1].Server
		}
		says(t, "c1", "backend drain "+empty, false, "MAIL/DISK", empty+" would get no new users")
		says(t, "c1", "backend drain "+empty+" --yes", true)
		says(t, "c1", "backend drain "+empty, true, "is drained already")
		says(t, "c1", "backend list", true, "up (no new users)")
		says(t, "c1", "backend remove "+empty, false, empty+" is removed from the registry", "It can still get new users")
	})
	t.Run("a coordinator is down", func(t *testing.T) {
		if err := c.Kill("c3"); err != nil {
			t.Fatal(err)
		}
		says(t, "c1", "status", false, "2 of 3 coordinators up; down: c3", "Mail is not affected. One more failure stops folder changes.")
	})
}
