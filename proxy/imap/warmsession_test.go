package imap

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/test/kit/safety"
)

// warmRig is a rig that keeps connections, in virtual time.
func warmRig(t *testing.T, o rigOptions, story func(t *testing.T, r *rig, reg *prometheus.Registry)) {
	t.Helper()
	reg := prometheus.NewRegistry()
	o.config = append(o.config, func(c *Config) { c.WarmFor, c.Metrics = 20*time.Second, reg })
	inVirtualTime(t, o, func(t *testing.T, r *rig) {
		synctest.Wait() // the map has been read
		story(t, r, reg)
	})
}

// call is a session from the login to the end, with some commands in between, and returns what they were told.
func (r *rig) call(user string, commands ...string) (lines []string) {
	r.t.Helper()
	d := r.login("V", user)
	for i, command := range append(commands, "LOGOUT") {
		tag := fmt.Sprint("v", i)
		d.send(tag + " " + command)
		lines = append(lines, d.until(tag)...)
	}
	d.end()
	d.conn.Close()
	return lines
}

// logins counts those that a backend has seen.
func (b *stub) logins() (n int) {
	for _, c := range b.commands() {
		if strings.Contains(c, ": AUTHENTICATE ") {
			n++
		}
	}
	return n
}

func TestWarmSessions(t *testing.T) {
	warmRig(t, rigOptions{}, func(t *testing.T, r *rig, reg *prometheus.Registry) {
		b1 := r.stubs["b1"]
		first := r.call("alice", "SELECT INBOX", "FETCH 1 FLAGS")
		synctest.Wait()
		b1.forget()
		for range 9 {
			if again := r.call("alice", "SELECT INBOX", "FETCH 1 FLAGS"); !slices.Equal(first, again) {
				t.Errorf("told %q, and before %q", again, first)
			}
		}
		synctest.Wait()
		got := b1.commands()
		if len(got) != 9*4 || !strings.HasPrefix(got[0], `alice: ID ("x-originating-ip" "127.0.0.1" `) || got[1] != "alice: SELECT INBOX" ||
			got[2] != "alice: FETCH 1 FLAGS" || got[3] != "alice: UNSELECT" {
			t.Errorf("the backend has seen %q", got)
		}
		// A login alone, or a look at the map, leaves it where it is.
		r.call("alice")
		r.call("alice", "LIST \"\" \"*\"")
		if kept := gathered(t, reg, "warm_connections"); kept["b1"] != 1 {
			t.Errorf("kept: %v", kept)
		}
		time.Sleep(time.Second)
		if n := b1.logins(); n != 0 {
			t.Errorf("%d more logins", n)
		}
		if n := gathered(t, reg, "warm_reused_total")["b1"]; n != 9 {
			t.Errorf("%d reused", n)
		}
		time.Sleep(20 * time.Second)
		synctest.Wait()
		if n := gathered(t, reg, "warm_connections"); len(n) != 0 {
			t.Errorf("kept for ever: %v", n)
		}
		b1.mu.Lock()
		defer b1.mu.Unlock()
		if len(b1.conns) != 0 {
			t.Error("the backend still has connections")
		}
	})
}

// What a session may leave behind costs its connection.
func TestOnlyCleanConnectionsAreKept(t *testing.T) {
	for what, visit := range map[string]func(r *rig, d *dialogue){
		"COMPRESS NOTHING": nil,
		`RLIST "" "*"`:     nil,
		"no LOGOUT":        func(_ *rig, d *dialogue) { d.send("a NOOP"); d.until("a") },
		"IDLE":             func(_ *rig, d *dialogue) { d.send("a IDLE"); d.expect("+ ...") },
		"a literal that does not end": func(_ *rig, d *dialogue) {
			d.send("a APPEND INBOX {100}")
			d.expect("+ ...")
			d.raw("half of it")
		},
		"a line that does not end": func(_ *rig, d *dialogue) { d.raw("a FETCH 1 (FL") },
		"many commands without a look at the answers": func(_ *rig, d *dialogue) {
			d.raw(strings.Repeat("a FETCH 1:3 BODY[]\r\n", 200))
		},
		"a backend that does not close the mailbox": func(r *rig, d *dialogue) {
			r.stubs["b1"].fail("UNSELECT", "TAG NO not now")
			d.send("x LOGOUT")
		},
		"a backend that says nothing": func(r *rig, d *dialogue) {
			r.stubs["b1"].fail("UNSELECT", "hang")
			d.send("x LOGOUT")
		},
		"a backend that speaks unasked": func(r *rig, d *dialogue) {
			r.stubs["b1"].fail("UNSELECT", `TAG OK closed\r\n* 7 EXISTS`)
			d.send("x LOGOUT")
		},
	} {
		t.Run(what, func(t *testing.T) {
			warmRig(t, rigOptions{}, func(t *testing.T, r *rig, reg *prometheus.Registry) {
				d := r.login("A", "alice")
				d.send("s SELECT INBOX")
				d.until("s")
				if visit != nil {
					visit(r, d)
				} else {
					d.send("a " + what)
					d.until("a")
					d.send("x LOGOUT")
					d.until("x")
				}
				synctest.Wait()
				d.conn.Close()
				time.Sleep(2 * time.Second)
				synctest.Wait()
				if kept := gathered(t, reg, "warm_connections"); len(kept) != 0 {
					t.Errorf("kept: %v", kept)
				}
				r.stubs["b1"].forget()
				r.call("alice", "SELECT INBOX")
				if n := r.stubs["b1"].logins(); n != 1 {
					t.Errorf("%d logins of the next session", n)
				}
			})
		})
	}
}

// A connection that is not what it was costs itself, and no command.
func TestWarmConnectionLost(t *testing.T) {
	for what, happen := range map[string]func(r *rig){
		"the backend has hung up":  func(r *rig) { r.stubs["b1"].hangUp() },
		"it takes its leave":       func(r *rig) { r.stubs["b1"].fail("ID", "bye") },
		"it ends without a word":   func(r *rig) { r.stubs["b1"].fail("ID", "close") },
		"it refuses":               func(r *rig) { r.stubs["b1"].fail("ID", "TAG NO go away") },
		"it hangs":                 func(r *rig) { r.stubs["b1"].fail("ID", "hang") },
		"the INBOX has been moved": func(r *rig) { r.stubs["b2"].add("user.alice", "alice\tlrswipkxtecda\t", "one", "two", "three") },
		"the INBOX was away meanwhile": func(r *rig) {
			r.dir.mu.Lock()
			r.dir.put(mbox.Entry{Name: "user.alice"})
			r.dir.mu.Unlock()
			synctest.Wait()
			r.stubs["b1"].add("user.alice", "alice\tlrswipkxtecda\t", "one", "two", "three")
		},
	} {
		// CREATE is sent once only, whatever happens; SELECT goes with the question whether the server is there.
		for _, command := range []string{"CREATE New", "SELECT INBOX"} {
			t.Run(what+", "+command, func(t *testing.T) {
				warmRig(t, rigOptions{}, func(t *testing.T, r *rig, reg *prometheus.Registry) {
					r.call("alice", "SELECT INBOX")
					synctest.Wait()
					if kept := gathered(t, reg, "warm_connections"); kept["b1"] != 1 {
						t.Fatalf("kept: %v", kept)
					}
					happen(r)
					synctest.Wait()
					takes(t, 0, 3*time.Second, "the session", func() {
						if said := r.call("alice", command); !strings.HasPrefix(said[len(said)-3], "v0 OK") {
							t.Errorf("told %q", said)
						}
					})
					if n := gathered(t, reg, "warm_reused_total"); len(n) != 0 {
						t.Errorf("reused: %v", n)
					}
				})
			})
		}
	}
}

// Whoever has enabled something before he needs his backend has it there, too.
func TestWarmConnectionAfterEnable(t *testing.T) {
	warmRig(t, rigOptions{}, func(t *testing.T, r *rig, reg *prometheus.Registry) {
		r.call("alice", "SELECT INBOX")
		synctest.Wait()
		b1 := r.stubs["b1"]
		b1.forget()
		r.call("alice", "ENABLE CONDSTORE", "SELECT INBOX")
		if got := b1.commands(); len(got) < 3 || !strings.HasPrefix(got[0], "alice: ID ") || got[1] != "alice: ENABLE CONDSTORE" || got[2] != "alice: SELECT INBOX" {
			t.Errorf("the backend has seen %q", got)
		}
	})
}

// Administrators, and who has other groups now, get new connections.
func TestWarmConnectionsAreForThatUserOnly(t *testing.T) {
	warmRig(t, rigOptions{}, func(t *testing.T, r *rig, reg *prometheus.Registry) {
		r.stubs["b1"].add("user.cyrus", "cyrus\tlrswip\t")
		r.call("cyrus", "SELECT INBOX")
		synctest.Wait()
		if kept := gathered(t, reg, "warm_connections"); len(kept) != 0 {
			t.Errorf("an administrator's is kept: %v", kept)
		}
		b2 := r.stubs["b2"]
		for range 3 {
			for _, user := range []string{"bob", "carol"} {
				synctest.Wait() // the one before has closed his mailbox
				b2.forget()
				r.call(user, "SELECT INBOX", "FETCH 1 FLAGS")
				for _, c := range b2.commands() {
					if !strings.HasPrefix(c, user+": ") && !strings.HasPrefix(c, ": ") {
						t.Errorf(safety.Violation+"%s's session on another's connection: %s", user, c)
					}
				}
			}
		}
		if n := gathered(t, reg, "warm_reused_total")["b2"]; n != 4 {
			t.Errorf("%d reused", n)
		}
	})
}

// Cyrus reads a user's groups at the login, so a cached connection would keep the rights of a group that the user has left.
func TestWarmConnectionsKeepNoUnknownGroups(t *testing.T) {
	for acl, reused := range map[mbox.ACL]int{"carol\tlrs\t": 2, "group:staff\trs\t": 1, "anyone\tlrs\t-group:guests\tr\t": 1} {
		warmRig(t, rigOptions{}, func(t *testing.T, r *rig, reg *prometheus.Registry) {
			r.stubs["b2"].add("minutes", acl)
			for range 3 {
				synctest.Wait()
				r.call("bob", "SELECT INBOX")
				time.Sleep(6 * time.Second)
			}

			if n := gathered(t, reg, "warm_reused_total")["b2"]; n != reused {
				t.Errorf("%q: %v of the logins after 6 and 12 seconds have reused the connection, want %v", acl, n, reused)
			}
		})
	}
}

// A backend that has no room for a new user gets it from those who may come back.
func TestWarmConnectionsMakeRoom(t *testing.T) {
	warmRig(t, rigOptions{}, func(t *testing.T, r *rig, reg *prometheus.Registry) {
		r.call("bob", "SELECT INBOX")
		synctest.Wait()
		r.net.mu.Lock()
		r.net.dark[r.stubs["b2"].addr] = true
		r.net.mu.Unlock()
		d := r.login("C", "carol")
		takes(t, time.Second, 5*time.Second, "nobody answers", func() {
			d.send("a SELECT INBOX")
			d.until("a")
		})
		if got := gathered(t, reg, "warm_dropped_total"); got["crowded"] != 1 {
			t.Errorf("dropped: %v", got)
		}
	})
}

// Where the number of connections is limited nothing is kept: it would take the place of others, deliveries among them.
func TestNothingWarmWhereConnectionsAreFew(t *testing.T) {
	one := func(_ mbox.Server, s *backend.Settings) { s.MaxConns = 1 }
	warmRig(t, rigOptions{settings: one}, func(t *testing.T, r *rig, _ *prometheus.Registry) {
		for range 3 {
			for _, user := range []string{"bob", "carol"} {
				if said := r.call(user, "SELECT INBOX"); !strings.HasPrefix(said[len(said)-3], "v0 OK") {
					t.Errorf("%s is told %q", user, said)
				}
				synctest.Wait()
			}
		}
	})
}

// Whoever is verified by the backend has a connection of his own there each time: none is kept for him.
func TestPassThroughKeepsNothingWarm(t *testing.T) {
	reg := prometheus.NewRegistry()
	passThrough(t, auth.Config{}, func(t *testing.T, r *rig) {
		for _, password := range []string{"secret", "secret", "wrong", "secret"} {
			d := r.open("A")
			d.expect("* OK ...")
			d.send("a LOGIN alice " + password)
			if d.until("a"); password == "wrong" {
				continue
			}
			d.send("b SELECT INBOX")
			d.until("b")
			d.send("c LOGOUT")
			d.until("c")
			synctest.Wait()
		}
		if got := gathered(t, reg, "warm_connections"); len(got) != 0 {
			t.Errorf("kept: %v", got)
		}
	}, func(c *Config) { c.WarmFor, c.Metrics = 20*time.Second, reg })
}
