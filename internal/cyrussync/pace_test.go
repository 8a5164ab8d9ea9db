package cyrussync

import (
	"testing"

	"murder/internal/cyrusadmin"
)

// XFER sends only the records above the modseq that a copy claims.
func TestUnfinishedCopyClaimsNoUnsentChange(t *testing.T) {
	unsent := unsentModSeqs{{100, 5, 90}, {200, 30, 40}, {300, 20, 25}, {400, 50, 60}}
	for uid, want := range map[uint32]struct {
		complete uint64
		blocks   int
	}{99: {4, 0}, 100: {19, 1}, 299: {19, 2}, 300: {49, 1}, 400: {49, 2}} {
		if complete, resent := unsent.after(uid); complete != want.complete || resent != want.blocks*modSeqBlock {
			t.Errorf("after UID %d: got %d and %d, want %+v", uid, complete, resent, want)
		}
	}
}

func TestUnfinishedCopyIsNotLeftToXfer(t *testing.T) {
	f := cyrusadmin.Folder{UniqueID: "a", LastUID: 6000, ModSeq: 6000}
	old := f.Partial(5900, 5900)
	var first, next Pair
	if !first.leavesToXfer(f, old) {
		t.Error("a small backlog is copied")
	}

	first.markPartial(f)
	if next.Continue(&first); next.leavesToXfer(f, old) {
		t.Error("an unfinished copy is skipped")
	}
}
