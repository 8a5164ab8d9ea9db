package imap

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
)

// stopReading sends commands, the first of which gets more responses than the network holds.
func stopReading(r *rig, verb, commands string) *dialogue {
	d := r.login("A", "alice")
	d.send("s SELECT INBOX")
	d.until("s")

	line := "* 1 FETCH (FLAGS (" + strings.Repeat("k", 4000) + `))\n`
	r.stubs["b1"].fail(verb, "LATER"+strings.Repeat(line, 300)+`TAG OK done\n`)
	d.send(commands)
	return d
}

// stubDelay is the stub's LATER. By then the session waits for its client, and not for a mutex, which would stop virtual time.
const stubDelay = 9 * time.Minute

func TestSlowClientHoldsNoLock(t *testing.T) {
	for _, c := range []struct {
		name, verb, commands string
		perSecond            int64 // bytes that the client reads
		blocked              mbox.Name
		sessions             int
	}{
		{"updates that are not read", "SEARCH", "x SEARCH ALL", 0, "", 0},
		{"updates that are read slowly", "SEARCH", "x SEARCH ALL", 40 << 10, "", 0},
		{"a paused download", "FETCH", "x FETCH 1:* FLAGS", 0, "user.alice", 1},
		{"a command behind a download", "FETCH", "x FETCH 1:* FLAGS\r\ny SEARCH ALL", 0, "user.alice", 0},
		{"the same while another user is blocked", "FETCH", "x FETCH 1:* FLAGS\r\ny SEARCH ALL", 0, "user.bob", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
				d := stopReading(r, c.verb, c.commands)
				time.Sleep(stubDelay)
				d.conn.SetReadDeadline(time.Time{})
				for range maxLockedWait/time.Second + 1 {
					time.Sleep(time.Second)
					io.CopyN(io.Discard, d.conn, c.perSecond)
				}

				r.srv.CloseBlocking(func(name mbox.Name) bool { return name == c.blocked })
				synctest.Wait()
				if n := r.srv.SessionCount(); n != c.sessions {
					t.Errorf("%d sessions, want %d", n, c.sessions)
				}
				d.conn.Close()
			})
		})
	}
}

// The flags that others have changed can come in the response to the frontend's own FETCH, during which Cyrus holds no lock.
func TestSnapshotClosesNoSlowClient(t *testing.T) {
	attached(t, func(c *Config) { c.Limits.BackendReply = time.Hour }, func(t *testing.T, r *rig, d *dialogue) {
		defer d.conn.Close()
		line := "* 1 FETCH (FLAGS (" + strings.Repeat("k", 4000) + `))\n`
		r.stubs["b1"].fail("FETCH", "LATER"+strings.Repeat(line, 300)+`TAG OK done\n`)
		r.stubs["b1"].fail("NOOP", `* 1 EXISTS\nTAG OK done`)
		d.do("NOOP")

		time.Sleep(snapshotAfter + stubDelay + 2*maxLockedWait)
		r.srv.CloseBlocking(func(mbox.Name) bool { return true })
		synctest.Wait()
		if sent := r.stubs["b1"].received("FETCH"); len(sent) != 1 || r.srv.SessionCount() != 1 {
			t.Errorf("%d sessions after %q", r.srv.SessionCount(), sent)
		}
	})
}
