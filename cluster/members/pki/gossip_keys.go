package pki

import (
	"context"
	"crypto/x509"
	"slices"

	"murder/cluster/peer/gossip"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
)

type gossipKeyRequest struct {
	// Authority is the hash of the one whose key is wanted, empty for the keys in use.
	Authority string `json:"authority,omitempty"`
}

type gossipKeyAnswer struct {
	Key  []byte   `json:"key"`
	More [][]byte `json:"more,omitempty"` // while it is replaced
}

// GossipKeys reads the cluster's keys, or gets them from the leader.
func (m *Manager) GossipKeys(ctx context.Context) ([][]byte, error) {
	keys, err := gossip.ReadKeys(m.node.DataDir)
	if err != nil || len(keys) > 0 {
		return keys, err
	}
	if _, err := m.host.Leading(); err == nil {
		keys = [][]byte{gossip.NewKey()} // of a cluster that has none yet
	} else {
		a, err := callGossipKey.LeaderOnce(ctx, m.host, gossipKeyRequest{})
		if err != nil {
			return nil, err
		}
		keys = append([][]byte{a.Key}, a.More...)
	}
	return keys, gossip.WriteKeys(m.node.DataDir, keys...)
}

// takeGossipKey makes the key that belongs to the new authority one of gossip's, or the one in use, or the only one.
func (m *Manager) takeGossipKey(ctx context.Context, step string, next *x509.Certificate, ca *identity.Authority) error {
	if !m.node.Gossips {
		return nil
	}
	keys, err := gossip.ReadKeys(m.node.DataDir)
	if err != nil {
		return err
	}
	var key []byte
	if ca != nil {
		key, err = ca.GossipKey()
	} else {
		var answer gossipKeyAnswer
		answer, err = callGossipKey.LeaderOnce(ctx, m.host, gossipKeyRequest{identity.Fingerprint(next)})
		key = answer.Key
	}
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(keys, func(k []byte) bool { return slices.Equal(k, key) })
	switch {
	case step == stepDrop || len(others) == 0:
		keys = [][]byte{key}
	case step == stepUse:
		keys = append([][]byte{key}, others...)
	default:
		keys = [][]byte{others[0], key} // one that was drawn for a rotation that began anew is forgotten
	}
	if err := gossip.WriteKeys(m.node.DataDir, keys...); err != nil {
		return err
	}
	if g := m.node.Gossip(); g != nil {
		return g.UseKeys(keys...)
	}
	return nil
}

// gossipKey answers any node.
func (m *Manager) gossipKey(_ context.Context, _ identity.Member, req gossipKeyRequest) (a gossipKeyAnswer, err error) {
	if req.Authority != "" {
		ca, err := m.held(req.Authority)
		if err == nil {
			a.Key, err = ca.GossipKey()
		}
		return a, err
	}
	keys, err := gossip.ReadKeys(m.node.DataDir)
	if err == nil && len(keys) == 0 {
		err = outcome.NotProposed("node %s has no gossip key: its gossip port is not configured", m.host.ID)
	}
	if err == nil {
		a.Key, a.More = keys[0], keys[1:]
	}
	return a, err
}
