//go:build cyrus

package delivery

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"murder/test/kit/lmtpline"
)

// Twenty connections, as Postfix has, send to a stopped backend. All are deferred, mail for the other backend is delivered,
// and nothing is stored that was not acknowledged.
func TestStoppedBackendDefersOnlyItsMail(t *testing.T) {
	t.Parallel()
	w := newWorld(t, options{})
	send := func(user string, want int) error {
		c, err := lmtpline.Dial(w.net.Host(21) + ":2003")
		if err != nil {
			return err
		}
		defer c.Close()
		replies, err := c.Deliver("Subject: hang\r\n\r\ntext\r\n", user)
		if err != nil || replies[0].Code != want {
			return errors.Join(err, fmt.Errorf("%s: %v, want %d", user, replies, want))
		}
		return nil
	}
	eventually(t, func() error { return send("alice", 250) }) // leaves a connection in the pool
	if err := w.be1.Pause(); err != nil {
		t.Fatal(err)
	}
	defer w.be1.Resume()
	for _, round := range []string{"at first", "afterwards"} {
		began, results := time.Now(), make(chan error)
		for range 20 {
			go func() { results <- send("alice", 451) }()
		}
		for range 20 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		t.Logf("%s, 20 messages were deferred in %v", round, time.Since(began).Round(time.Millisecond))
	}
	eventually(t, func() error { return send("bob", 250) })
	if err := w.be1.Resume(); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() error { return send("alice", 250) })
	if stored := messages(t, w.be1, "alice", "INBOX"); len(stored) != 2 {
		t.Errorf("%d messages stored, want the 2 that were acknowledged", len(stored))
	}
}
