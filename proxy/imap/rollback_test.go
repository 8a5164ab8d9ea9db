package imap

import (
	"testing"

	"murder/internal/mbox"
)

// A backend gives up a RENAME that the map has heard. The map goes back only as far as the backend bears out.
func TestRollBack(t *testing.T) {
	const from, to, acl = "user.alice.from", "user.alice.to", "alice\tlrswipkxtecda\t"
	for name, c := range map[string]struct {
		has              mbox.Name     // at the backend
		list             string        // its first answer to LIST, if not the truth
		from, to         mbox.Location // on the map when the backend answers
		wantFrom, wantTo mbox.Location
	}{
		"nothing was heard":           {has: from, from: "b1!default", wantFrom: "b1!default"},
		"the first step was heard":    {has: from, wantFrom: "b1!default"},
		"all was heard":               {has: from, to: "b1!default", wantFrom: "b1!default"},
		"the backend has renamed":     {has: to, to: "b1!default", wantTo: "b1!default"},
		"the old name is a level":     {has: to, list: `* LIST (\Noselect) "/" user/alice/from\nTAG OK done`},
		"others have taken the names": {has: from, from: "b2!default", to: "b2!default", wantFrom: "b2!default", wantTo: "b2!default"},
		"no word on the old name":     {has: from, list: "TAG NO System I/O error"},
		"no word on the new name":     {has: from, list: "close", from: "b1!default", to: "b1!default", wantFrom: "b1!default", wantTo: "b1!default"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			b1 := r.stubs["b1"]
			place := func(n mbox.Name, at mbox.Location) {
				if at != "" {
					r.dir.set(n, at, acl)
					return
				}
				r.dir.mu.Lock()
				defer r.dir.mu.Unlock()
				r.dir.put(mbox.Entry{Name: n})
			}
			b1.add(c.has, acl)
			place(from, "b1!default")
			place(to, "")
			d := r.login("A", "alice")
			r.dir.mu.Lock()
			r.dir.onBarrier = func() {
				if b1.saw("RENAME") {
					b1.forget()
					place(from, c.from)
					place(to, c.to)
				}
			}
			r.dir.mu.Unlock()
			b1.fail("RENAME", "TAG NO no connection to server")
			b1.fail("LIST", c.list)
			d.send("x RENAME from to")
			d.expect("x NO [UNAVAILABLE] no connection to server")
			for n, want := range map[mbox.Name]mbox.Location{from: c.wantFrom, to: c.wantTo} {
				if e, _ := r.dir.View().Get(n); e.Location != want {
					t.Errorf("%s is at %q, want %q", n, e.Location, want)
				}
			}
		})
	}
}

func TestMupdateFailuresAreTemporary(t *testing.T) {
	for _, text := range []string{"the mupdate operation failed", "unable to reserve mailbox on mupdate server", "no connection to server",
		"no authentication to server", "timed out waiting for server response", "Remote mupdate server sent bad protocol"} {
		if got := refusalOf([]byte("x NO " + text + "\r\n")); got.code != "UNAVAILABLE" {
			t.Errorf("%s: %v", text, got)
		}
	}
}
