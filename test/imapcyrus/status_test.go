//go:build cyrus

package imapcyrus

import (
	"regexp"
	"testing"
)

// MAILBOXID is correct together with other STATUS items, although Cyrus then prints freed memory.
func (w *warmWorld) mailboxID(t *testing.T) {
	c := dial(t, w.f1, "berta")
	id := regexp.MustCompile(`MAILBOXID \(\S+\)`).FindString(has(t, c.ok("EXAMINE INBOX"), "* OK [MAILBOXID ..."))
	for _, before := range []string{"NOOP", "UNSELECT"} {
		c.ok("%s", before)
		for _, command := range []string{"STATUS INBOX (mailboxid MESSAGES)", "STATUS {5+}\r\nINBOX (MESSAGES MAILBOXID)",
			`LIST "" INBOX RETURN (STATUS (MESSAGES MAILBOXID))`} {
			lines := c.ok("%s", command)
			has(t, lines, "* STATUS INBOX (MESSAGES 2 "+id+")")
			hasNot(t, lines, "* STATUS INBOX (MAILBOXID ...")
		}
	}
	has(t, c.ok("STATUS INBOX (MAILBOXID)"), "* STATUS INBOX ("+id+")")
	c.do("BAD ...", "STATUS INBOX (MAILBOXID NONSENSE)")
}
