package lead

import (
	"context"

	"murder/cluster/consensus/replica"
	"murder/fsm"
)

// checkpoint states this leader's digest for all to compare, after a majority has been found to have the same.
// It returns ErrDiverged if a majority has another.
func (t *Term) checkpoint(ctx context.Context) error {
	v := t.Copy.View()
	if v.Index() == t.stated {
		return nil
	}
	right, split := t.Majority(ctx, v.Index())
	switch own := v.Digest().String(); {
	case right == own:
	case right != "":
		t.Log.Error(replica.ErrDiverged.Error(), "index", v.Index(), "own", own, "right", right, "hint", replica.DivergedHint)
		t.Copy.Condemn()
		return replica.ErrDiverged
	case split:
		t.Log.Error("the voters' copies of the map differ, and there is no majority to determine which is correct", "index", v.Index(), "hint", "murderctl cluster verify")
	}
	_, err := t.Do(ctx, fsm.Checkpoint{Index: v.Index(), Digest: v.Digest()})
	if err == nil {
		_, err = t.Do(ctx, fsm.Tick{At: t.Now().Unix()})
	}
	if err == nil && right != "" {
		t.stated = t.Copy.View().Index() // what the checkpoint itself added needs no other
	}
	return err
}
