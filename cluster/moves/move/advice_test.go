package move

import (
	"errors"
	"testing"

	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/cyrussync"
)

func TestNextCommandHasTheFlagThatTheErrorAsksFor(t *testing.T) {
	w := new(worker)
	for _, c := range []struct {
		err     error
		discard bool
		want    string
	}{
		{errors.New("user.kim.--discard-copy is locked"), false, ""},
		{w.adviseOnCopy(cyrussync.ErrForeignCopy, nil), false, " --discard-copy"},
		{w.adviseOnCopy(cyrussync.ErrForeignCopy, cyrussync.ErrUnmatched), true, ""},
		{jobs.Permanent(link{"be1", "be2"}.refusal()), false, " --sync-log-cleared"},
		{w.mayReplicate("user.kim"), false, " --sync-log-cleared"},
		{w.mayReplicate("user.kim"), true, " --discard-copy --sync-log-cleared"},
	} {
		it := fsm.JobItem{ID: fsm.ItemID{Job: 17}, State: fsm.ItemFailed}
		it.Data = encode(progress{Needs: progress{Discard: c.discard}.flagsAfter(c.err)})
		if got := statusOf(fsm.New().View(), it).Next; got != "murderctl move retry 17.1"+c.want {
			t.Errorf("after %q the next command is %q", c.err, got)
		}
	}
}
