package membership

import (
	"context"
	"encoding/json"
	"slices"

	"murder/cluster/admin"
	"murder/fsm"
)

const (
	settingUnconfirmed  = "unconfirmed-removals"
	maxUnconfirmedBytes = 60 << 10 // the list must fit into one setting
)

// Unconfirmed returns the removed nodes that are not known to have stopped serving, oldest first.
func Unconfirmed(v *fsm.View) []admin.RemovedNode {
	list := []admin.RemovedNode{}
	_ = json.Unmarshal([]byte(v.Setting(settingUnconfirmed)), &list) // empty before the first removal

	// A node is listed before its removal, which can fail.
	return slices.DeleteFunc(list, func(n admin.RemovedNode) bool {
		_, member := v.Node(n.ID)
		return member && Admission(v, n.ID) == n.Admission
	})
}

// withUnconfirmed returns the list as it will be after a node's removal.
func withUnconfirmed(v *fsm.View, node string) []admin.RemovedNode {
	rec, member := v.Node(node)
	if !member {
		return Unconfirmed(v)
	}
	return append(Unconfirmed(v), admin.RemovedNode{ID: node, Address: rec.Address, Admission: Admission(v, node)})
}

// confirmStopped takes a node off the list.
func (m *Members) confirmStopped(ctx context.Context, req Request) error {
	stopped := func(n admin.RemovedNode) bool { return n.ID == req.Node && n.Admission == req.Admission }
	return m.setUnconfirmed(ctx, slices.DeleteFunc(Unconfirmed(m.Copy.View()), stopped))
}

// setUnconfirmed must run exclusively.
func (m *Members) setUnconfirmed(ctx context.Context, list []admin.RemovedNode) error {
	change, needed := unconfirmedChange(m.Copy.View(), list)
	if !needed {
		return nil
	}
	return m.node.Propose(ctx, change)
}

func unconfirmedChange(v *fsm.View, list []admin.RemovedNode) (change fsm.SetSetting, needed bool) {
	change.Key = settingUnconfirmed
	for oldest := range list {
		value, _ := json.Marshal(list[oldest:]) // strings and numbers
		if len(value) <= maxUnconfirmedBytes {
			change.Value = string(value)
			break
		}
	}
	return change, v.ClusterVersion() >= fsm.Version6 && change.Value != v.Setting(change.Key)
}
