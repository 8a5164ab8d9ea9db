package imap

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/backend"
	"murder/internal/mbox"
)

// expectLogins waits until nothing more happens, and checks how many logins a backend has seen and how many connections it has.
func (b *stub) expectLogins(when string, logins, open int) {
	b.t.Helper()
	synctest.Wait()
	got := b.logins()
	b.change(func(b *stub) {
		if got != logins || len(b.conns) != open {
			b.t.Errorf("%s: %d logins and %d connections, want %d and %d", when, got, len(b.conns), logins, open)
		}
	})
}

func TestEarlyLogin(t *testing.T) {
	warmRig(t, rigOptions{early: true}, func(t *testing.T, r *rig, _ *prometheus.Registry) {
		r.call("bob", "SELECT INBOX") // so that extensions are offered
		b1, d := r.stubs["b1"], r.open("A")
		d.expect("* OK ...")
		d.do("LOGIN alice wrong")
		b1.expectLogins("after a wrong password", 0, 0)
		d.do("LOGIN alice pw")
		b1.expectLogins("after the login", 1, 1)

		d.do(`ID ("name" "phone")`)
		d.do("ENABLE QRESYNC")
		d.do("SELECT INBOX")
		b1.expectLogins("after SELECT", 1, 1)
		if !b1.saw(`"name" "phone"`) || !b1.saw("ENABLE QRESYNC") {
			t.Errorf("the backend has received %q", b1.commands())
		}

		d.do("LOGOUT")
		r.login("B", "alice")
		b1.expectLogins("with a warm connection", 1, 1)
	})
}

func TestEarlyLoginComesBeforeWarmConnection(t *testing.T) {
	warmRig(t, rigOptions{early: true}, func(t *testing.T, r *rig, _ *prometheus.Registry) {
		d := r.login("A", "alice")
		synctest.Wait()
		r.call("alice", "SELECT INBOX")
		d.do("SELECT INBOX")
		time.Sleep(2 * earlyFor)
		r.stubs["b1"].expectLogins("both are still of use", 2, 2)
	})
}

func TestUnusedEarlyLogin(t *testing.T) {
	inVirtualTime(t, rigOptions{early: true}, func(t *testing.T, r *rig) {
		b1 := r.stubs["b1"]
		r.call("alice")
		b1.expectLogins("after LOGOUT", 1, 0)

		d := r.login("A", "alice")
		time.Sleep(earlyFor + time.Millisecond)
		b1.expectLogins("in a silent session", 2, 0)
		d.send("a SELECT INBOX")
		if got := d.until("a"); !strings.HasPrefix(got[len(got)-1], "a OK") {
			t.Errorf("got %q", got)
		}
	})
}

func TestNoEarlyLogin(t *testing.T) {
	limited := func(server mbox.Server, s *backend.Settings) { s.MaxConns = map[mbox.Server]int{"b2": 10}[server] }
	inVirtualTime(t, rigOptions{early: true, settings: limited}, func(t *testing.T, r *rig) {
		r.stubs["b1"].add("user.cyrus", "")
		r.dir.deactivate("user.alice", "b1!default")
		for _, user := range []string{"cyrus", "alice", "bob", "denied"} {
			r.login(user, user)
			r.stubs["b1"].expectLogins(user, 0, 0)
			r.stubs["b2"].expectLogins(user, 0, 0)
		}
	})
}

// Whatever has become of the early login, the first command works if the backend does.
func TestEarlyLoginLost(t *testing.T) {
	for name, c := range map[string]struct{ before, after func(*rig) }{
		"closed":  {func(*rig) {}, func(r *rig) { r.stubs["b1"].hangUp() }},
		"refused": {func(r *rig) { r.stubs["b1"].stop() }, func(r *rig) { r.stubs["b1"].start() }},
		"moved":   {func(*rig) {}, func(r *rig) { r.stubs["b2"].add("user.alice", "alice\tlrswipkxtecda\t") }},
	} {
		inVirtualTime(t, rigOptions{early: true}, func(t *testing.T, r *rig) {
			c.before(r)
			d := r.login("A", "alice")
			synctest.Wait()
			c.after(r)
			if got := d.do("APPEND INBOX {1+}\r\nx"); !strings.HasPrefix(got[len(got)-1], "x OK") {
				t.Errorf("%s: got %q", name, got)
			}
		})
	}
}

func TestEarlyLoginAtHungBackend(t *testing.T) {
	inVirtualTime(t, rigOptions{early: true}, func(t *testing.T, r *rig) {
		r.stubs["b1"].freeze()
		var d *dialogue
		takes(t, 0, time.Millisecond, "a session that needs no home backend", func() {
			d = r.login("A", "alice")
			d.do(`STATUS "Shared Folders/shared" (MESSAGES)`)
		})
		d.patience = time.Minute
		takes(t, 9*time.Second, 11*time.Second, "one login timeout", func() {
			d.send("a SELECT INBOX")
			d.expect("a NO [UNAVAILABLE] ...")
		})
	})
}

// A command does not wait for the early login once the backend is known to be hung.
func TestEarlyLoginAtKnownHang(t *testing.T) {
	inVirtualTime(t, rigOptions{early: true}, func(t *testing.T, r *rig) {
		r.stubs["b2"].freeze()
		alice, bob := r.login("A", "alice"), r.login("B", "bob")
		alice.do(`STATUS "Shared Folders/shared" (MESSAGES)`)
		takes(t, atOnce, atOnce, "SELECT", func() {
			bob.send("a SELECT INBOX")
			bob.expect("a NO [UNAVAILABLE] ...")
		})
	})
}
