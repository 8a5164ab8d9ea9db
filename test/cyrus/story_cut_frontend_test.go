//go:build cyrus

package cyrus

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"murder/test/kit/dialogue"
)

// A user's change is cut off between backend and map, at each of its steps. The frontend tells him to try again, his folders
// are as they were, and the second try works. No operator is needed.
func TestCutInHalfBehindAFrontend(t *testing.T) {
	t.Parallel()
	m := newRelayed(t, Options{Backends: 1})
	be1, relay := m.Node("be1"), m.relays["be1"]
	ok(t, signOn(t, be1, m.Admin()), "CREATE user.u1")
	u1 := m.login(t, "u1")
	for command, steps := range map[string][]string{
		"CREATE new":     {"RESERVE", "ACTIVATE"},
		"RENAME old new": {"DELETE", "RESERVE", "ACTIVATE"},
		"DELETE old":     {"DELETE", "RESERVE", "ACTIVATE"},
	} {
		for _, step := range steps {
			t.Run(command+" before the answer to "+step, func(t *testing.T) {
				verb, _, _ := strings.Cut(command, " ")
				from, to := fmt.Sprint("from", verb, step), fmt.Sprint("to", verb, step)
				change := strings.NewReplacer("old", "INBOX."+from, "new", "INBOX."+to).Replace(command)
				ok(t, u1, "CREATE INBOX.%s", from)
				ok(t, u1, "APPEND INBOX.%s {17+}\r\nSubject: a\r\n\r\nb\r\n", from)
				before := m.lives(t, "user.u1."+from, be1)

				relay.Decide(answered(step, always(dialogue.CutBefore)))
				r, err := u1.Do("%s", change)
				relay.Decide(nil)
				if err != nil || r.Status != "NO" || !strings.HasPrefix(r.Text, "[UNAVAILABLE]") {
					t.Errorf("%s: %+v (%v), want a temporary failure", change, r, err)
				}

				r, err = u1.Do("STATUS INBOX.%s (MESSAGES)", from)
				if err != nil || !strings.Contains(fmt.Sprint(r.Lines), "(MESSAGES 1)") {
					t.Fatalf("the folder afterwards: %+v (%v)", r, err)
				}
				if after := m.lives(t, "user.u1."+from, be1); after != before {
					t.Errorf("the record is %+v, and was %+v", after, before)
				}
				ok(t, u1, "%s", change)
				if verb != "DELETE" {
					ok(t, u1, "STATUS INBOX.%s (MESSAGES)", to)
				}
				if verb != "CREATE" {
					m.gone(t, "user.u1."+from)
				}
			})
		}
	}
	t.Run("RENAME of a tree, at a folder with an awkward name", func(t *testing.T) {
		for _, name := range []string{"tree", "tree.a b", "tree.a*", "tree.z"} {
			ok(t, u1, `CREATE "INBOX.%s"`, name)
		}
		var renamed atomic.Int32
		relay.Decide(answered("ACTIVATE", func() dialogue.Fate {
			if renamed.Add(1) == 3 {
				return dialogue.CutBefore
			}
			return dialogue.Pass
		}))
		refused(t, u1, "RENAME INBOX.tree INBOX.wood")
		relay.Decide(nil)
		for _, name := range []string{"wood", "wood.a b", "tree.a*", "tree.z"} {
			ok(t, u1, `STATUS "INBOX.%s" (MESSAGES)`, name)
		}
		ok(t, u1, `RENAME "INBOX.tree.a*" "INBOX.wood.a*"`)
		ok(t, u1, "RENAME INBOX.tree.z INBOX.wood.z")
	})
	m.push(t, be1) // clears what is left in the tree of deleted mailboxes
}
