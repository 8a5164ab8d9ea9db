package membership

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/fsm"
)

// FinishRecovery takes the lost coordinators out of the registry and raises the epoch, if the cluster was recovered from
// a lost quorum: then there is a file, mark, until that is done.
func (m *Members) FinishRecovery(ctx context.Context, mark string) error {
	ctx, cancel := context.WithTimeout(ctx, lead.CallLimit)
	defer cancel()
	if _, err := os.Stat(mark); err != nil {
		return nil
	}
	var lost []string
	m.Copy.View().Nodes(func(rec fsm.Node) bool {
		if rec.Role == fsm.RoleCoordinator && rec.ID != m.ID {
			lost = append(lost, rec.ID)
		}
		return true
	})
	for _, id := range lost {
		v := m.Copy.View()
		if change, needed := unconfirmedChange(v, withUnconfirmed(v, id)); needed {
			if _, err := m.Do(ctx, change); err != nil {
				return fmt.Errorf("recording the removal of node %s: %w", id, err)
			}
		}
		if _, err := m.Do(ctx, fsm.RemoveNode{ID: id}); err != nil {
			return fmt.Errorf("removing node %s: %w", id, err)
		}
	}
	epoch := m.node.Port.Epoch.Load()
	if _, err := m.Do(ctx, fsm.SetSetting{Key: fsm.SettingEpoch, Value: strconv.FormatUint(epoch, 10)}); err != nil {
		return fmt.Errorf("raising the epoch: %w", err)
	}
	// Whoever has other entries than this node finds out now, not at the next checkpoint.
	if v := m.Copy.View(); m.Copy.Doubted() == nil {
		if _, err := m.Do(ctx, fsm.Checkpoint{Index: v.Index(), Digest: v.Digest()}); err != nil {
			return fmt.Errorf("recording the digest of the map: %w", err)
		}
	}
	m.Log.Warn("recovered from a lost quorum: this node is the only voter until others join", "lost", lost, "epoch", epoch)
	m.node.Audit(admin.SiteEvent{Subject: "the cluster", By: admin.UnknownOperator, From: "murderd recover",
		Text: "was recovered from a lost quorum (removed " + strings.Join(lost, " ") + ")"})
	return os.Remove(mark)
}
