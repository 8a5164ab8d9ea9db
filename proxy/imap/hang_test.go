package imap

import (
	"slices"
	"strings"
	"testing"
	"time"
)

const sharedFolder = `"Shared Folders/shared"`

// do sends a command and returns all lines of the response.
func (d *dialogue) do(command string) []string {
	d.t.Helper()
	d.send("x " + command)
	return d.until("x")
}

// A hung backend delays a user whose mail is elsewhere once, for less than 3 s, and hides no folder.
func TestHungBackendOfSharedFolder(t *testing.T) {
	const listStatus = `LIST "" * RETURN (STATUS (MESSAGES))`
	for name, c := range map[string]struct {
		before        string
		pause         time.Duration
		command, want string
	}{
		"LIST-STATUS on a new connection":  {"NOOP", 0, listStatus, "x OK"},
		"LIST-STATUS on an open one":       {listStatus, 0, listStatus, "x OK"},
		"LIST-STATUS on a long unused one": {listStatus, time.Minute, listStatus, "x OK"},
		"STATUS":                           {listStatus, 0, "STATUS " + sharedFolder + " (MESSAGES)", "x NO [UNAVAILABLE]"},
		"SELECT":                           {"SELECT INBOX", 0, "SELECT " + sharedFolder, "x NO [UNAVAILABLE]"},
		"COPY":                             {"SELECT INBOX", 0, "COPY 1 " + sharedFolder, "x NO [UNAVAILABLE]"},
		"leaving by SELECT":                {"SELECT " + sharedFolder, 0, "SELECT INBOX", "x OK"},
		"leaving by UNSELECT":              {"SELECT " + sharedFolder, 0, "UNSELECT", "x OK"},
		"NOOP":                             {"SELECT " + sharedFolder, 0, "NOOP", "x NO [UNAVAILABLE]"},
		"FETCH":                            {"SELECT " + sharedFolder, 0, "FETCH 1 FLAGS", "x NO [UNAVAILABLE]"},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
				d, next := r.login("A", "alice"), r.login("B", "alice")
				folders := d.do(`LIST "" * RETURN (CHILDREN)`)
				d.do(c.before)
				time.Sleep(c.pause)
				thaw := r.stubs["b2"].freeze()
				takes(t, 2*time.Second, 2900*time.Millisecond, c.command, func() {
					if got := d.do(c.command); !strings.HasPrefix(got[len(got)-1], c.want) {
						t.Errorf("got %q", got)
					}
				})
				takes(t, atOnce, atOnce, "the next session", func() {
					got := next.do(listStatus)
					if !slices.Contains(got, `* STATUS "INBOX" (MESSAGES 3)`) || slices.ContainsFunc(folders, func(f string) bool { return !slices.Contains(got, f) }) {
						t.Errorf("got %q, want all of %q", got, folders)
					}
				})
				thaw()
				time.Sleep(10 * time.Second) // the circuit breaker's delay
				if got := next.do("STATUS " + sharedFolder + " (MESSAGES)"); len(got) != 2 {
					t.Errorf("after the recovery: %q", got)
				}
			})
		})
	}
}

func TestHungBackendDuringIdle(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		d := r.login("A", "alice")
		d.do("SELECT " + sharedFolder)
		d.send("i IDLE")
		d.expect("+ ...")
		d.expect("* 7 EXISTS")
		r.stubs["b2"].freeze()
		time.Sleep(time.Minute)
		takes(t, 2*time.Second, 2900*time.Millisecond, "DONE", func() {
			d.send("DONE")
			d.expect("* BYE [UNAVAILABLE] ...")
		})
	})
}

// Special-use flags exist only on the user's own folders.
func TestSpecialUseNeedsOnlyHome(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		r.stubs["b1"].add("user.alice.Sent", "alice\tlrs\t")
		r.stubs["b2"].freeze()
		d := r.login("A", "alice")
		for _, command := range []string{`LIST (SPECIAL-USE) "" *`, `LIST "" * RETURN (SPECIAL-USE)`, `XLIST "" *`} {
			takes(t, atOnce, atOnce, command, func() {
				if got := strings.Join(d.do(command), "\n"); !strings.Contains(got, `\Sent`) || strings.Contains(got, "UNAVAILABLE") {
					t.Errorf("%s: got %s", command, got)
				}
			})
		}
	})
}

// A backend that is slow, or pauses, is not given up.
func TestSlowBackendIsNotHung(t *testing.T) {
	t.Run("long commands", func(t *testing.T) {
		inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
			d := r.login("A", "alice")
			d.do("SELECT " + sharedFolder)
			for _, command := range []string{"SEARCH ALL", "COPY 1 " + sharedFolder, "FETCH 1 BODY[]"} {
				r.stubs["b2"].fail(strings.Fields(command)[0], "LATERTAG OK done")
				takes(t, 9*time.Minute, 9*time.Minute, command, func() { d.send("x " + command); d.expect("x OK done") })
			}
		})
	})
	t.Run("no greetings, but responses", func(t *testing.T) {
		inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
			d, busy := r.login("A", "alice"), r.login("B", "bob")
			d.do("SELECT " + sharedFolder)
			busy.do("SELECT INBOX")
			r.net.mu.Lock()
			r.net.dark[r.stubs["b2"].addr] = true
			r.net.mu.Unlock()
			r.stubs["b2"].fail("FETCH", "LATERTAG OK done")
			d.send("x FETCH 1 BODY[]")
			for range 9 * 30 {
				time.Sleep(2 * time.Second)
				busy.do("NOOP")
			}
			d.expect("x OK done")
		})
	})
	for _, c := range [][2]string{{"alice", "SEARCH ALL"}, {"bob", "NOOP"}} {
		t.Run("a pause during "+c[0]+"'s "+c[1], func(t *testing.T) {
			inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
				d := r.login("A", c[0])
				d.do("SELECT " + sharedFolder)
				time.AfterFunc(20*time.Second, r.stubs["b2"].freeze())
				if got := d.do(c[1]); got[len(got)-1] != "x OK done" {
					t.Errorf("got %q", got)
				}
			})
		})
	}
}

// A long command is given up too, if its backend stays hung.
func TestHungBackendDuringSearch(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		d := r.login("A", "alice")
		d.do("SELECT " + sharedFolder)
		r.stubs["b2"].freeze()
		takes(t, 30*time.Second, 33*time.Second, "SEARCH", func() { d.send("x SEARCH ALL"); d.expect("x NO [UNAVAILABLE] ...") })
		d.expect("* BYE [UNAVAILABLE] ...")
	})
}
