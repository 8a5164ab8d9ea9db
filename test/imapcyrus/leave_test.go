//go:build cyrus

package imapcyrus

import (
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// moves is how often a user is moved in TestMoveRemovesNothing, by default 4.
var moves = setting("MURDER_MOVES", 4)

// While a user is moved to another server and back, on a machine that is busy, nobody who has his INBOX open is told that a
// message has gone, and nobody who asks for it that the mailbox has, or what he is subscribed to.
func TestMoveRemovesNothing(t *testing.T) {
	owner := at(t, "dave")
	owner.ok("CREATE kept")
	owner.ok("SUBSCRIBE kept")
	for range 5 {
		owner.append("INBOX", message("kept"))
	}
	var over atomic.Bool
	defer over.Store(true)
	for range runtime.NumCPU() {
		go func() {
			for !over.Load() {
			}
		}()
	}
	admin := at(t, "cyrus")
	for i := range moves {
		var all sync.WaitGroup
		stop := make(chan struct{})
		for n := range 20 {
			c := at(t, "dave")
			if n%2 == 0 {
				c.ok("ENABLE QRESYNC")
			}
			c.ok("SELECT INBOX")
			if n < 12 {
				if _, err := c.Send("IDLE"); err != nil {
					t.Fatal(err)
				}
				all.Go(func() { waitForEnd(t, c, true) })
				continue
			}
			all.Go(func() {
				askUntilEnd(t, c, stop, []string{"NOOP", "UID FETCH 1:* FLAGS", "UID SEARCH ALL", "STATUS kept (MESSAGES)"}[n%4])
			})
		}
		for _, cmd := range []string{`LSUB "" kept`, `LIST (SUBSCRIBED) "" kept`, "STATUS INBOX (UIDVALIDITY)", "GETMETADATA kept /shared/comment"} {
			c := at(t, "dave")
			want := strings.Join(c.ok("%s", cmd), "\n")
			all.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
					}
					r, err := c.Conn.Do("%s", cmd)
					if err != nil || r.Status != "OK" && !like("[UNAVAILABLE]...", r.Text) || r.Status == "OK" && strings.Join(r.Lines, "\n") != want {
						t.Errorf("%s: %+v %v", cmd, r, err)
						return
					}
				}
			})
		}
		server := []string{"be1.rig.test", "be2.rig.test"}[i%2]
		if i%4 < 2 {
			admin.ok("XFER user/dave %s", server)
		} else {
			admin.ok("RENAME user/dave user/dave %s", server)
		}
		close(stop)
		all.Wait()
	}
	if moves%2 == 1 {
		admin.ok("XFER user/dave be2.rig.test")
	}
	owner = at(t, "dave")
	owner.ok("SELECT INBOX")
	owner.ok(`STORE 1:* +FLAGS.SILENT (\Deleted)`)
	// Who is there when messages are removed is told.
	reader := at(t, "dave")
	reader.ok("SELECT INBOX")
	if _, err := reader.Send("IDLE"); err != nil {
		t.Fatal(err)
	}
	gone := len(owner.ok("EXPUNGE"))
	for gone > 0 {
		line, err := reader.Line(10 * time.Second)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(line, "EXPUNGE") {
			gone--
		}
	}
}

// waitForEnd hears what a client in IDLE is told, until its session ends or has resumed.
func waitForEnd(t *testing.T, c *client, mayResume bool) {
	defer c.Close()
	for resumed := false; !resumed; {
		line, err := c.Line(time.Minute)
		if err != nil {
			return
		}
		resumed = mayResume && strings.HasSuffix(line, " RECENT")
		if strings.Contains(line, "EXPUNGE") || strings.Contains(line, "VANISHED") {
			t.Errorf("in IDLE: %q", line)
		}
	}
}

// askUntilEnd gives a command until the session ends, or once more after stop. The first answer is right.
func askUntilEnd(t *testing.T, c *client, stop <-chan struct{}, cmd string) {
	defer c.Close()
	var want string
	for n, last := 0, false; !last; n++ {
		select {
		case <-stop:
			last = true
		default:
		}
		r, err := c.Conn.Do("%s", cmd)
		// A session that resumes is told these again, and loses \Recent.
		r.Lines = slices.DeleteFunc(r.Lines, func(line string) bool {
			return like("* FLAGS ...", line) || like("* OK [PERMANENTFLAGS...", line) || like("* ... RECENT", line)
		})
		got := strings.ReplaceAll(strings.Join(r.Lines, "\n"), `\Recent `, "")
		if n == 0 {
			want = got
		}
		if err != nil || r.Status == "NO" && like("[UNAVAILABLE]...", r.Text) {
			if strings.Contains(got, "EXPUNGE") || strings.Contains(got, "VANISHED") {
				t.Errorf("%s: %q", cmd, got)
			}
			if err != nil {
				return
			}
		} else if r.Status != "OK" || got != want {
			t.Errorf("%s: %+v, first %q", cmd, r, want)
		}
	}
}

// A mailbox that gets another name is not empty for those who have it open, wherever it is and whatever they ask for.
func TestRenameRemovesNothing(t *testing.T) {
	admin := at(t, "cyrus")
	admin.ok("CREATE before be2.rig.test")
	admin.ok("SETACL before anyone lrswipkxte")
	owner := at(t, "dave")
	owner.ok("CREATE before")
	for user, folder := range map[string]string{"alice": "Shared Folders/before", "dave": "before"} {
		for range 5 {
			at(t, user).append(folder, message("renamed"))
		}
	}
	for i := range 6 {
		was, is := "before", "after"
		if i%2 == 1 {
			was, is = is, was
		}
		var all sync.WaitGroup
		for user, folder := range map[string]string{"alice": "Shared Folders/" + was, "dave": was} {
			for n := range 8 {
				c := at(t, user)
				if n%2 == 0 {
					c.ok("ENABLE QRESYNC")
				}
				c.ok("SELECT %q", folder)
				if n < 3 {
					if _, err := c.Send("IDLE"); err != nil {
						t.Fatal(err)
					}
					all.Go(func() { waitForEnd(t, c, false) })
					continue
				}
				all.Go(func() { askUntilEnd(t, c, nil, []string{"NOOP", "UID FETCH 1:* FLAGS", "UID SEARCH ALL"}[n%3]) })
			}
		}
		admin.ok("RENAME %s %s", was, is)
		owner.ok("RENAME %s %s", was, is)
		all.Wait()
	}
}
