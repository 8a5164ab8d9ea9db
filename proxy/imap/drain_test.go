package imap

import (
	"context"
	"strings"
	"testing"

	"murder/internal/backend"
)

// A switchover between the copy and the expunge would leave the message in both mailboxes.
func TestDrainWaitsForTheExpunge(t *testing.T) {
	const target = `"Shared Folders/shared"`
	for _, command := range []string{"UID MOVE 1 " + target, "UID REPLACE 1 " + target + " {3+}\r\nnew"} {
		t.Run(strings.Fields(command)[1], func(t *testing.T) {
			r := newRig(t)
			d := r.login("A", "alice")
			d.send("a SELECT INBOX")
			d.until("a")
			d.send("b STATUS " + target + " (MESSAGES)")
			d.until("b")

			thaw := r.stubs["b2"].freeze()
			d.send("c " + command)
			eventually(t, "the APPEND begins", r.connsAt("b2")[0].busy)
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			if r.srv.cfg.Backends.(*backend.Set).Drain(ended, "b1") == nil {
				t.Error("Drain did not wait for the command")
			}
			thaw()
			lines := d.until("c")
			if from, to := r.stubs["b1"].count("user.alice"), r.stubs["b2"].count("shared"); from != 2 || to != 2 {
				t.Errorf("%d and %d messages after %q, want 2 and 2", from, to, lines)
			}
		})
	}
}
