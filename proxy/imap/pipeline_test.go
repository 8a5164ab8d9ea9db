package imap

import (
	"strings"
	"testing"
	"time"
)

// The commands of a long pipeline go to the backend in few packets, and nothing pauses.
func TestLongPipeline(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		d := r.login("A", "alice")
		d.do("SELECT INBOX")
		var sent writes
		c := r.connsAt("b1")[0]
		sent.Writer, c.out.dst = c.out.dst, &sent

		takes(t, atOnce, atOnce, "the pipeline", func() {
			d.raw(strings.Repeat("a NOOP\r\n", 999) + "z NOOP\r\n")
			d.until("z")
		})
		if len(sent.list) > 100 {
			t.Errorf("%d writes for 1,000 commands", len(sent.list))
		}
	})
}

// What has been gathered is sent while the client takes its time within a later command.
func TestGatheredBeforeAPause(t *testing.T) {
	for _, rest := range []string{"c SEARCH TEXT {3+}\r\n", "c SEARCH TEXT {3+}\r\nab", "c SEARCH TEXT {3+}\r\nabc", "c SEARCH TEXT {3+}\r\nabc AND", "c NOOP {3+}\r\n", "c NOOP {3+}\r\nabc",
		"c SEARCH TEXT {0+}\r\n"} {
		t.Run(strings.ReplaceAll(rest, "\r\n", "|"), func(t *testing.T) {
			inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
				d := r.login("A", "alice")
				d.send("a SELECT INBOX")
				d.until("a")
				d.patience = time.Second
				d.raw("b NOOP\r\n" + rest)
				d.until("b")
			})
		})
	}
}
