package admin

import (
	"strings"
	"testing"
	"time"
)

func TestMaxchildIsNotBlamedAfterAReturn(t *testing.T) {
	now := time.Now()
	for imapUpFor, want := range map[time.Duration]bool{time.Second: false, time.Minute: true} {
		b := Backend{Server: "be1", Services: []BackendStatus{
			{Node: "f1", Service: "imap", State: BackendUp, Verdict: VerdictUp, Since: now.Add(-imapUpFor)},
			{Node: "f1", Service: "lmtp", State: BackendDown, Verdict: VerdictDown, Since: now.Add(-time.Hour), LastAt: now, LastError: "not responding"},
		}}
		if advice := b.Health().Steps[0].Action; strings.Contains(advice, "maxchild") != want {
			t.Errorf("IMAP up for %v: %s", imapUpFor, advice)
		}
	}
}
