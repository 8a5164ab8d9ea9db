package imap

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
)

func TestEnablesCondstore(t *testing.T) {
	for line, want := range map[string]bool{
		"SELECT (condstore)":                          true,
		"STATUS (MESSAGES HIGHESTMODSEQ)":             true,
		"FETCH 1:* (FLAGS ModSeq)":                    true,
		"FETCH 1:* FLAGS (CHANGEDSINCE 7)":            true,
		`STORE 1 (UNCHANGEDSINCE 7) +FLAGS (\Seen)`:   true,
		"SEARCH MODSEQ 3":                             true,
		`SEARCH MODSEQ "/flags/\\draft" all 3`:        true,
		"SORT (ARRIVAL) UTF-8 ALL MODSEQ 100":         true,
		"FETCH 1 BODY[HEADER.FIELDS (Modseq)]":        false,
		"STORE 1 +FLAGS (modseq unchangedsince)":      false,
		"SEARCH SUBJECT modseq":                       false,
		`SEARCH SUBJECT "a \" MODSEQ 3" TO condstore`: false,
	} {
		verb, args, _ := strings.Cut(line, " ")
		if got := enablesCondstore(verb, []byte(args)); got != want || !mentionsModseq([]byte(line)) {
			t.Errorf("%s: got %v", line, got)
		}
	}
}

// learnCapabilities makes the frontend offer the stubs' extensions, and leaves no warm connection of alice.
func (r *rig) learnCapabilities() {
	r.call("bob", "SELECT INBOX")
	synctest.Wait()
}

// A connection that may have an extension on goes only to a session that has enabled it.
func TestWarmConnectionsByExtension(t *testing.T) {
	for _, command := range []string{"ENABLE CONDSTORE", "ENABLE QRESYNC", "FETCH 1 (MODSEQ)", "SELECT INBOX (CONDSTORE)", "STORE 1 (UNCHANGEDSINCE 9)",
		"STATUS Work (HIGHESTMODSEQ)", `LIST "" Work RETURN (STATUS (HIGHESTMODSEQ))`, "SEARCH SUBJECT {3+}\r\nabc MODSEQ 3"} {
		t.Run(command, func(t *testing.T) {
			warmRig(t, rigOptions{}, func(t *testing.T, r *rig, _ *prometheus.Registry) {
				r.learnCapabilities()
				b1 := r.stubs["b1"]
				r.call("alice", "SELECT INBOX", command)
				synctest.Wait()
				b1.forget()
				r.call("alice", "SELECT INBOX")
				if n := b1.logins(); n != 1 {
					t.Errorf("%d logins for a session without extensions", n)
				}
				for range 3 {
					r.call("alice", "ENABLE QRESYNC", "SELECT INBOX")
					r.call("alice", "SELECT INBOX")
				}
				enables := slices.DeleteFunc(b1.commands(), func(c string) bool { return !strings.Contains(c, "ENABLE") })
				if b1.logins() != 1 || len(enables) > 1 {
					t.Errorf("the backend has seen %q", b1.commands())
				}
			})
		})
	}
}

// An ENABLE with a mailbox selected takes effect before the next command there, also when a warm connection could take over.
func TestEnableWhileSelected(t *testing.T) {
	warmRig(t, rigOptions{}, func(t *testing.T, r *rig, _ *prometheus.Registry) {
		r.learnCapabilities()
		b1 := r.stubs["b1"]
		r.call("alice", "ENABLE QRESYNC", "SELECT INBOX")
		r.call("alice", "SELECT INBOX")
		synctest.Wait()
		b1.forget()
		for range 3 {
			r.call("alice", "SELECT INBOX", "ENABLE QRESYNC", "UNSELECT", "SELECT INBOX")
		}
		if b1.logins() != 0 || b1.saw("ENABLE") {
			t.Errorf("the backend has seen %q", b1.commands())
		}
		synctest.Wait() // or the last session's UNSELECT can come between these commands
		r.call("alice", "SELECT INBOX", "ENABLE QRESYNC", "FETCH 1 FLAGS")
		got := b1.commands()
		if at := slices.Index(got, "alice: FETCH 1 FLAGS"); at < 1 || got[at-1] != "alice: ENABLE QRESYNC" {
			t.Errorf("the backend has seen %q", got)
		}
	})
}

// A word in a mailbox name or a search text enables nothing.
func TestWordsEnableNothing(t *testing.T) {
	warmRig(t, rigOptions{}, func(t *testing.T, r *rig, _ *prometheus.Registry) {
		r.learnCapabilities()
		r.stubs["b1"].add("user.alice.condstore", "alice\tlrs\t")
		r.call("alice", "SELECT condstore", "SEARCH SUBJECT modseq", `SELECT "Shared Folders/shared"`)
		if r.stubs["b1"].saw("ENABLE") || r.stubs["b2"].saw("ENABLE") {
			t.Error("CONDSTORE was enabled")
		}
	})
}
