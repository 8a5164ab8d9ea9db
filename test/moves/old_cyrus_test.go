//go:build cyrus

package moves

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"murder/cluster/moves/move"
	"murder/test/kit/mailuser"
)

// No supported Debian has Cyrus before 3.2, so a relay gives a current one the greeting and capabilities of 3.0 and 2.4.
func TestOldCyrusIsRecognized(t *testing.T) {
	t.Parallel()
	s := startCyrusMoveSite(t, 1, nil)
	u, server := s.newUser(t, mailuser.Size{}), s.servers[0]
	greeting := regexp.MustCompile(`Cyrus IMAP \d\S+`)
	disguise := func(version string, replacements ...string) {
		r := strings.NewReplacer(append(replacements, " OBJECTID", "")...)
		s.relays[0].Rewrite(func(text string) string { return r.Replace(greeting.ReplaceAllString(text, "Cyrus IMAP "+version)) })
	}
	run := func(args ...string) string {
		out, err := s.cluster.Murderctl(t.Context(), "c1", append(args, "--timeout", "50s")...)
		text := fmt.Sprintln(string(out), err)
		t.Log(args, text)
		return text
	}
	expect := func(text, want, unwanted string) {
		t.Helper()
		if !strings.Contains(text, want) || strings.Contains(text, unwanted) {
			t.Errorf("want %q without %q in:\n%s", want, unwanted, text)
		}
	}
	const notAdmin = "not an administrator"

	disguise("3.0.7")
	expect(run("backend", "check", server), "Cyrus 3.0 is older than 3.2", "cannot be tested")
	expect(run("move", "user", u.Name, "--to", "be2", "--yes"), "Cyrus 3.0 is older than 3.2", notAdmin)

	disguise("Murder v2.4.17", " X-REPLICATION", " X-OTHER", " SYNCGET ", " UNKNOWN ")
	expect(run("backend", "check", server), "Cyrus 2.4 is older than 3.2", notAdmin)
	expect(run("move", "user", u.Name, "--to", "be2", "--yes"), "Cyrus 2.4 is older than 3.2", notAdmin)
	expect(run("doctor"), "older than 3.2", notAdmin)
	expect(run("user", "status", u.Name), "can log in, receive mail", notAdmin)
	expect(run("backend", "add", server, "-o", "json"), "older than 3.2", "altnamespace")

	disguise("3.0.7", `(("" ".")`, `(("" "/")`)
	expect(run("backend", "check", server), "unixhierarchysep = true", "unixhierarchysep: ")

	s.relays[0].Rewrite(nil) // the upgrade
	expect(run("backend", "check", server), "is an administrator", "older than 3.2")
	if text := run("doctor"); strings.Contains(text, "older than 3.2") {
		t.Error("doctor still reports the old release")
	}
	s.await(t, s.begin(t, 1, u.Name), move.PlanDone)
}
