package pki

import (
	"context"
	"encoding/json"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

const (
	settingSuccessions = "cluster-key-successions"
	maxSuccessions     = 40 // they must fit into one setting
)

// Successions returns the latest key rotations, oldest first.
func Successions(v *fsm.View) (list []identity.Succession) {
	_ = json.Unmarshal([]byte(v.Setting(settingSuccessions)), &list) // empty before the first rotation
	return list
}

// endorse has the old CA sign the new one. It runs before stepUse, in which coordinators delete the old key.
func (m *Manager) endorse(ctx context.Context, s keysStep) error {
	v, ca := m.host.State(), m.ca.Load()
	next, err := s.certificate()
	if err != nil || v.ClusterVersion() < fsm.Version6 || ca.Is(next) { // the last: a concurrent command was faster
		return err
	}
	if ca == nil {
		return outcome.NotProposed("node %s does not have the CA key yet", m.host.ID)
	}

	succession, err := ca.Endorse(next)
	if err != nil {
		return err
	}
	list := append(Successions(v), succession)
	value, err := json.Marshal(list[max(0, len(list)-maxSuccessions):])
	if err != nil {
		return err
	}
	return m.host.Propose(ctx, fsm.SetSetting{Key: settingSuccessions, Value: string(value)})
}
