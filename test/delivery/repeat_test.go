//go:build cyrus

package delivery

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"murder/test/kit/dialogue"
	"murder/test/kit/safety"
)

// loseReply cuts the first backend's connection once, when it has stored a message with this subject.
func (w *world) loseReply(subject string) {
	var conn atomic.Int64 // 0 before the message, and -1 after the cut
	w.relay.Decide(func(l dialogue.Line) dialogue.Fate {
		id := int64(l.Conn) + 1
		if l.Client && l.Text == "Subject: "+subject {
			conn.CompareAndSwap(0, id)
		}
		if !l.Client && strings.HasPrefix(l.Text, "250 2.1.5") && conn.CompareAndSwap(id, -1) {
			return dialogue.CutBefore
		}
		return dialogue.Pass
	})
}

// Without Cyrus's database, as after a crash between storing a message and recording it, only the frontend notices a retry.
func TestRetryIsStoredOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t, options{relayed: true, conf: map[string][]string{"be1": {"duplicatesuppression: no"}}})
	host, port := hostPort(t, w.cluster.Addr("f1", "lmtp"))
	p := w.startPostfix(t, "[127.0.0.1]:24", "["+host+"]:"+port, "inet:127.0.0.1:7404", "unix:"+w.socket("map"))
	w.activate(t, "alice", `require "fileinto"; fileinto "INBOX.Work";`)
	wantCopies := func(user, folder, subject string, want int) {
		t.Helper()
		if got := count(messages(t, w.be1, user, folder), "Subject: "+subject+"\r\n"); got != want {
			t.Errorf(safety.Violation+"%s has %q %d times, want %d", user, subject, got, want)
		}
	}

	w.loseReply("bare")
	p.send("Subject: bare\r\n\r\n.x\r\n", "alice@example.org", "dave@example.org")
	p.empty(time.Minute) // or the next message could lose its reply instead
	p.send("Subject: bare\r\n\r\n.x\r\n", "dave@example.org")
	p.empty(time.Minute)
	eventually(t, func() error {
		log, err := os.ReadFile(p.dir + "/log")
		if strings.Count(string(log), "Already delivered") != 2 {
			return fmt.Errorf("Postfix has logged (%w):\n%s", err, log)
		}
		return nil
	})
	wantCopies("alice", "INBOX.Work", "bare", 1)
	wantCopies("dave", "INBOX", "bare", 2)

	// Another frontend knows only that the message is old.
	queued := time.Now().Add(-5 * time.Minute).Format(time.RFC1123Z)
	old := "Received: by mx id A; " + queued + "\r\n" + letter("old", "x\r\n")
	dialMTA(t, "tcp", w.cluster.Addr("f1", "lmtp")).transaction("<>", old, []string{"<dave>"}, "250 ")
	dialMTA(t, "tcp", w.cluster.Addr("f2", "lmtp")).transaction("<>", old, []string{"<dave>"}, "250 ")
	wantCopies("dave", "INBOX", "old", 1)

	// Among messages with one Message-ID, each is found, whichever batch reads it.
	mta := dialMTA(t, "tcp", w.cluster.Addr("f1", "lmtp"))
	for _, reply := range []string{"250 ", "250 2.1.5 Already delivered"} {
		for i := range 9 {
			text := fmt.Sprintf("Received: by mx id B%d; %s\r\nMessage-ID: <same@example.org>\r\nSubject: same\r\n\r\nx\r\n", i, queued)
			mta.transaction("<>", text, []string{"<dave>"}, reply)
		}
	}
	wantCopies("dave", "INBOX", "same", 9)
}
