package membership

import (
	"context"
	"slices"
	"strings"

	"murder/fsm"
)

const (
	// settingEvicted lists the IDs of the nodes whose latest removal was automatic, oldest first.
	settingEvicted = "evicted-nodes"
	maxEvicted     = 512 // IDs; they must fit into one setting
)

// Evicted reports whether the cluster removed a node automatically. Unlike one that an operator removed, it is welcome back.
func Evicted(v *fsm.View, node string) bool {
	_, member := v.Node(node)
	return !member && slices.Contains(strings.Fields(v.Setting(settingEvicted)), node)
}

// evict removes a node that no operator has asked to remove.
func (m *Members) evict(ctx context.Context, node, reason string) error {
	if err := m.setEvicted(ctx, node, true); err != nil {
		return err
	}
	return m.audit(m.remove(ctx, node), node, "was removed from the cluster ("+reason+")")
}

// setEvicted precedes every removal. It must run exclusively.
func (m *Members) setEvicted(ctx context.Context, node string, evicted bool) error {
	v := m.Copy.View()
	before := v.Setting(settingEvicted)
	ids := slices.DeleteFunc(strings.Fields(before), func(id string) bool { return id == node })
	if evicted {
		ids = append(ids, node)
	}

	after := strings.Join(ids[max(0, len(ids)-maxEvicted):], " ")
	if after == before || v.ClusterVersion() < fsm.Version6 {
		return nil
	}
	return m.node.Propose(ctx, fsm.SetSetting{Key: settingEvicted, Value: after})
}
