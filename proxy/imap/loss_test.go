package imap

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
	"murder/test/kit/safety"
)

// Who has come before the backends went, and who comes afterwards, is greeted, logged in, shown the mailboxes that there
// are, and let go, all at once.
func TestNobodyIsNeeded(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		early := r.login("A", "alice")
		for _, box := range []string{"INBOX", `"Shared Folders/shared"`} {
			early.send("s STATUS " + box + " (MESSAGES)")
			early.until("s")
		}
		lists := func(d *dialogue) (lines []string) {
			for _, pattern := range []string{"*", "%", "Other Users/%"} {
				takes(t, atOnce, atOnce, "LIST "+pattern, func() {
					d.send(`l LIST "" "` + pattern + `"`)
					lines = append(lines, d.until("l")...)
				})
			}
			return lines
		}
		before := lists(early)
		for _, b := range r.stubs {
			b.stop()
		}
		var late *dialogue
		takes(t, atOnce, atOnce, "login", func() { late = r.login("B", "alice") })
		for _, d := range []*dialogue{early, late} {
			if now := lists(d); !slices.Equal(now, before) {
				t.Errorf("%q, and before %q", now, before)
			}
			takes(t, atOnce, atOnce, "LOGOUT", func() {
				d.send("z LOGOUT")
				d.expect("* BYE ...")
				d.expect("z OK ...")
				d.end()
			})
		}
	})
}

// A backend that hangs is not waited for by who logs out.
func TestLogoutWaitsForNobody(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		d := r.login("A", "alice")
		d.send("s SELECT INBOX")
		d.until("s")
		r.stubs["b1"].fail("LOGOUT", "hang")
		takes(t, atOnce, atOnce, "LOGOUT", func() {
			d.send("z LOGOUT")
			d.expect("* BYE ...")
			d.expect("z OK ...")
			d.end()
		})
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if list := r.srv.Sessions(); len(list) > 0 {
			t.Errorf("still there: %+v", list)
		}
	})
}

// 111: the server of the selected mailbox ends between two answers, in whatever way. What has come of them is the
// client's; then the session ends at once. The command gets no tagged response, and is not sent again.
func TestSelectedServerEnds(t *testing.T) {
	for _, cmd := range []string{"FETCH 1:3 FLAGS", `STORE 1 +FLAGS (\Deleted)`, "EXPUNGE", "UID EXPUNGE 1", "COPY 1 Work", "UID MOVE 1 Work",
		"SEARCH ALL", "CHECK", "NOOP", "STATUS INBOX (MESSAGES)"} {
		for _, how := range []string{"close", "done-close", "bye", `* 2 FETCH (FLAGS ())\nTHEN-CLOSE`, `* 2 FETCH (FLAGS ())\n* BYE leaving\nTHEN-CLOSE`} {
			if cmd == "FETCH 1:3 FLAGS" && how == "done-close" {
				continue // all of it has come but the end
			}
			t.Run(cmd+", "+how, func(t *testing.T) {
				inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
					d := r.login("A", "alice")
					d.send("s SELECT INBOX")
					d.until("s")
					words := strings.Fields(cmd)
					verb := words[0]
					if verb == "UID" {
						verb += "_" + words[1]
					}
					b1 := r.stubs["b1"]
					b1.forget()
					b1.fail(verb, how)
					takes(t, atOnce, atOnce, "the end", func() {
						d.send("x " + cmd)
						if strings.HasPrefix(how, "*") {
							d.expect("* 2 FETCH (FLAGS ())")
						}
						d.expect("* BYE [UNAVAILABLE] Mailbox server lost")
						d.end()
					})
					if n := times(b1.commands(), "alice: "+cmd); n != 1 {
						t.Errorf("%sgiven %d times: %q", safety.If(n > 1), n, b1.commands())
					}
				})
			})
		}
	}
}

// A session that cannot resume is closed as soon as the map names another server, unless it has left the mailbox.
func TestMovedWhileSelected(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		stays, left := r.login("A", "alice"), r.login("B", "alice")
		for _, d := range []*dialogue{stays, left} {
			d.send("s SELECT INBOX")
			d.until("s")
		}
		left.send("u UNSELECT")
		left.until("u")
		takes(t, atOnce, atOnce, "leaving", func() {
			r.dir.set("user.alice", "b2!default", "alice\tlrswip\t")
			stays.expect("* BYE [UNAVAILABLE] Mailbox moved, reconnect")
			stays.end()
		})
		left.send("i IDLE")
		left.expect("+ idling")
		left.send("DONE")
		left.expect("i OK ...")
	})
}

// One that has moved while its old server took its time to open it is known to have moved, too.
func TestMovedWhileBeingSelected(t *testing.T) {
	inVirtualTime(t, rigOptions{config: []func(*Config){func(c *Config) { c.Limits.BackendReply = 10 * time.Minute }}}, func(t *testing.T, r *rig) {
		d := r.login("A", "alice")
		r.stubs["b1"].fail("SELECT", `LATERTAG OK [READ-WRITE] opened`)
		d.send("s SELECT INBOX")
		synctest.Wait()
		r.dir.set("user.alice", "b2!default", "alice\tlrswip\t")
		d.until("s")
		d.expect("* BYE [UNAVAILABLE] Mailbox moved...")
	})
}

// A client that vanishes takes its connections to the backends with it. Nothing is expunged, and nothing completed.
func TestClientVanishes(t *testing.T) {
	for _, last := range []string{"", "x STORE 1 +FLAGS", "x IDLE\r\n", "x EXPUNGE", "x APPEND INBOX {100+}\r\nhalf", "x APPEND INBOX {4+}\r\nhalf",
		"x APPEND \"Shared Folders/shared\" {100+}\r\nhalf", "x CLOSE", "x FETCH 1 BODY[HEADER.FIELDS ({5+}\r\n"} {
		t.Run(last, func(t *testing.T) {
			inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
				d := r.login("A", "alice")
				d.send("s SELECT INBOX")
				d.until("s")
				d.send(`s UID STORE 1 +FLAGS (\Deleted)`)
				d.until("s")
				d.raw(last)
				synctest.Wait()
				d.conn.Close()
				synctest.Wait()
				if list := r.srv.Sessions(); len(list) > 0 {
					t.Errorf("still there: %+v", list)
				}
				for name, b := range r.stubs {
					b.mu.Lock()
					if len(b.conns) > 0 {
						t.Errorf("%s still has %d connections", name, len(b.conns))
					}
					b.mu.Unlock()
					for _, bad := range []string{": CLOSE", "EXPUNGE", "APPEND"} {
						if b.saw(bad) {
							t.Errorf("%s has seen %q", name, b.commands())
						}
					}
				}
				if n := r.stubs["b1"].count("user.alice"); n != 3 {
					t.Errorf("%s%d messages", safety.If(n < 3), n)
				}
				if log := r.log.String(); strings.Contains(log, "level=WARN") {
					t.Errorf("not only the client is lost: %s", log)
				}
			})
		})
	}
}

// 127: the list of all mailboxes, for a client that reads it slowly, is nowhere held as a whole.
func TestListOfEverything(t *testing.T) {
	const many = 200_000
	r := newRig(t)
	entries := make([]mbox.Entry, many)
	for i := range entries {
		entries[i] = mbox.Entry{Name: mbox.Name(fmt.Sprintf("user.u%06d", i)), Location: "b1!default", ACL: "anyone\tl\t", State: mbox.Active}
	}
	d := r.login("A", "cyrus")
	r.dir.mu.Lock()
	r.dir.view = &memoryView{index: r.dir.view.index, entries: entries}
	r.dir.mu.Unlock()
	const most = 512 << 10
	held := growth(most)
	d.send(`a LIST "" "*"`)
	last := int64(-1)
	eventually(t, "the list stands", func() bool {
		time.Sleep(50 * time.Millisecond)
		out := r.srv.Sessions()[0].Out
		stands := out == last && out > 0
		last = out
		return stands
	})
	// A session that was only descheduled still produces garbage. What it holds stays, because nothing is read.
	eventually(t, "less than 512 KiB are held", func() bool { return held() <= most })
	d.conn.SetReadDeadline(time.Now().Add(time.Minute))
	for n := 0; ; n++ {
		line, err := d.r.ReadSlice('\n')
		if err != nil {
			t.Fatal(err)
		}
		if bytes.HasPrefix(line, []byte("a OK")) {
			if n != many {
				t.Errorf("%d lines", n)
			}
			break
		}
		if want := fmt.Sprintf(`user/u%06d`, n); !bytes.HasSuffix(bytes.TrimSpace(line), []byte(want)) {
			t.Fatalf("got %q, want %s", line, want)
		}
		if n%50_000 == 0 {
			eventually(t, fmt.Sprintf("less than 512 KiB are held after %d lines", n), func() bool { return held() <= most })
		}
	}
}

// A client that sends all it has, closes its side and reads gets all answers, and then the end.
func TestClientClosesItsSide(t *testing.T) {
	r := newRig(t)
	r.stubs["b1"].fail("FETCH", "gush")
	d := r.open("A")
	d.expect("* OK ...")
	d.raw("a LOGIN alice pw\r\nb SELECT INBOX\r\nc FETCH 1 BODY[]\r\nd SEARCH ALL\r\n")
	if err := d.conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	d.until("b")
	d.expect("* 1 FETCH ...")
	d.patience = time.Minute
	d.conn.SetReadDeadline(time.Now().Add(d.patience))
	if _, err := io.CopyN(io.Discard, d.r, gushSize); err != nil {
		t.Fatal(err)
	}
	d.expect(")")
	d.expect("c OK ...")
	d.until("d")
	d.end()
}

// A client that leaves in the middle of an answer is no lost backend.
func TestClientLeavesWithinAnAnswer(t *testing.T) {
	for _, abruptly := range []bool{false, true} {
		r := newRig(t)
		r.stubs["b1"].fail("FETCH", "gush")
		d := r.login("A", "alice")
		d.send("s SELECT INBOX")
		d.until("s")
		d.send("x FETCH 1 BODY[]")
		d.expect("* 1 FETCH ...")
		if abruptly {
			d.conn.(*net.TCPConn).SetLinger(0)
		}
		d.conn.Close()
		eventually(t, "the session ends", func() bool { return len(r.srv.Sessions()) == 0 })
		if log := r.log.String(); strings.Contains(log, "level=WARN") || strings.Contains(log, "level=ERROR") {
			t.Errorf("%s", log)
		}
	}
}
