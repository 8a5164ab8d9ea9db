package imap

import (
	"strings"
	"testing"
	"time"

	"murder/internal/mbox"
)

// After the start of a whole site the first client hears what the backends can do, and nobody hears anything before.
func TestFirstCapabilities(t *testing.T) {
	r := rigOptions{config: []func(*Config){func(c *Config) { c.ProbeInterval = time.Hour }}, stubs: func(b *stub) { b.hello = "BYE" }}.make(t)
	eventually(t, "the first look has come too early", func() bool { return strings.Count(r.log.String(), "backend probe failed") == 2 })
	d := r.open("A")
	d.expect("* OK ...")
	d.send("a LOGIN alice pw")
	d.expect("a NO [UNAVAILABLE] ...")
	for _, b := range r.stubs {
		b.change(func(b *stub) { b.hello = "OK" })
	}
	eventually(t, "somebody gets in", func() bool { // a backend that was down is left alone for a moment
		d.send("a LOGIN alice pw")
		got := d.expect("a ...")
		if strings.HasPrefix(got, "a OK") && (!strings.Contains(got, " MOVE ") || !strings.Contains(got, " UIDPLUS")) {
			t.Errorf("%s", got)
		}
		return strings.HasPrefix(got, "a OK")
	})
}

func lowerLimitOnB2(b *stub) {
	if b.name == "b2" {
		b.caps = strings.Replace(b.caps, "APPENDLIMIT=1000000", "APPENDLIMIT=500", 1)
	}
}

// meetBackends lets the server learn the capabilities of both backends.
func (r *rig) meetBackends() {
	for _, user := range []string{"alice", "bob"} {
		d := r.login(user, user)
		d.send("s STATUS INBOX (MESSAGES)")
		d.until("s")
	}
}

// appendLimit returns the APPENDLIMIT of a new session, or "".
func (r *rig) appendLimit(user string) string {
	d := r.login(user, user)
	d.send("c CAPABILITY")
	_, limit, _ := strings.Cut(d.until("c")[0]+" ", " APPENDLIMIT=")
	limit, _, _ = strings.Cut(limit, " ")
	return limit
}

// APPENDLIMIT is that of the user's own backends, or there is none; that of others does not matter to him.
func TestAppendLimitOfAUser(t *testing.T) {
	r := rigOptions{stubs: lowerLimitOnB2}.make(t)
	r.meetBackends()
	if got := r.appendLimit("bob"); got != "500" {
		t.Errorf("bob is promised %q", got)
	}
	if got := r.appendLimit("alice"); got != "" { // who may write to folders on both
		t.Errorf("alice is promised %q", got)
	}
	for _, name := range []string{"shared", "shared.deny", "user.bob.proj"} {
		r.dir.set(mbox.Name(name), "b1!default", "anyone\tl\t")
	}
	eventually(t, "nothing of hers is on the other backend", func() bool { return r.appendLimit("alice") == "1000000" })
}
