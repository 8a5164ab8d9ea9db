package upgrade

import (
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/imapline"
)

// A coordinator of 0.4.0 gives no verdict on a removal. It only refuses the node.
func TestRemovedByRelease(t *testing.T) {
	t.Parallel()
	p := programs{older: harness.Releases[3].Programs(t), newer: harness.Build(t, newer)}
	c := p.start(t)
	must(t, c.Stop("f1"))
	c.Use("f1", p.newer)
	must(t, c.Start("f1"))
	session, err := imapline.Dial(c.Addr("f1", "imap"))
	must(t, err)
	defer session.Close()
	_, err = session.OK("LOGIN u1 labpass")
	must(t, err)

	murderctl(t, p, c, "node", "remove", "f1", "--yes")

	for deadline := time.Now().Add(time.Minute); err == nil; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the removed node keeps its sessions")
		}
		_, err = session.OK("NOOP")
	}
}
