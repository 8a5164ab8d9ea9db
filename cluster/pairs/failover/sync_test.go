package failover

import (
	"strings"
	"testing"

	"murder/cluster/pairs/pairstatus"
	"murder/fsm"
)

func TestANewModeNamesAMissingReplica(t *testing.T) {
	alone := pairstatus.Status{Backend: "a", UnprotectedReason: "it has no replica", Deferring: true}
	for name, c := range map[string]struct {
		before pairstatus.Status
		mode   fsm.SyncMode
		want   string
	}{
		"protected":     {pairstatus.Status{Protected: true}, fsm.SyncPrefer, ""},
		"turned off":    {alone, fsm.SyncOff, ""},
		"relaxed":       {alone, fsm.SyncPrefer, "a is not protected now: it has no replica"},
		"repeated":      {alone, fsm.SyncRequire, "a defers all mail now: it has no replica"},
		"no first copy": {pairstatus.Status{Backend: "a", RedundancyReason: "b is behind"}, fsm.SyncRequire, "a is not protected now: b is behind"},
	} {
		got := unprotectedWarning(c.before, c.mode)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
