package pki

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/members/membership"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

var pinCall = service.Method[pinRequest, pinAnswer]{Name: "pin-key", Access: service.AnyMember}

// pinRequest asks the leader to replace the pins in the sender's record.
type pinRequest struct {
	Key  string `json:"key"`            // hash of the key in use, which the connection must have proved
	Next []byte `json:"next,omitempty"` // a public key to pin as well, in PKIX form
	// Index is that of the record. Without it, a delayed request could unpin the key that the node uses by now.
	Index uint64 `json:"index"`
}

type pinAnswer struct {
	Endorsements []byte `json:"endorsements,omitempty"` // for Next
}

func ownKey(keys *identity.Keys) string {
	return identity.KeyHash(keys.Certificate().RawSubjectPublicKeyInfo)
}

// needsPin reports whether a node's record must change to pin just its key: after an upgrade, and after a rotation.
func needsPin(v *fsm.View, node, key string) bool {
	rec, registered := v.Node(node)
	pinned := membership.PinOf(rec).Keys
	if !registered || v.ClusterVersion() < fsm.Version7 || slices.Equal(pinned, []string{key}) {
		return false
	}
	step := readStep(v).Step
	oldKeyInUse := step == stepUse || step == stepDrop // by established connections
	return !oldKeyInUse
}

// PinKey makes this node's key the only one in its record, if that is due.
func (m *Manager) PinKey(ctx context.Context) error {
	m.pinning.Lock()
	defer m.pinning.Unlock()
	v, key := m.host.State(), ownKey(m.node.Keys())
	if !needsPin(v, m.host.ID, key) {
		return nil
	}
	_, err := m.requestPin(ctx, v, pinRequest{Key: key})
	return err
}

// replaceKey gives this node a new key and a certificate from the new CA, so that copies of its data directory become
// useless. The old key stays pinned, so after a crash the node starts again with another new key.
func (m *Manager) replaceKey(ctx context.Context, keys *identity.Keys, ca *x509.Certificate) error {
	m.pinning.Lock()
	defer m.pinning.Unlock()
	key, keyPEM, err := identity.NewNodeKey()
	if err != nil {
		return err
	}
	pub, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	cert, err := m.requestCertificate(ctx, keys, pub, ca)
	if err != nil {
		return err
	}

	if v := m.host.State(); v.ClusterVersion() >= fsm.Version7 {
		answer, err := m.requestPin(ctx, v, pinRequest{Key: ownKey(keys), Next: pub})
		if err != nil {
			return err
		}
		cert = append(cert, answer.Endorsements...)
	}
	return keys.SetCertificate(identity.JoinPair(cert, keyPEM))
}

// requestPin returns once the local map has the pin, so that a recovery from this node's log keeps it.
func (m *Manager) requestPin(ctx context.Context, v *fsm.View, req pinRequest) (answer pinAnswer, err error) {
	rec, _ := v.Node(m.host.ID)
	req.Index = rec.Index
	answer, err = pinCall.Leader(ctx, m.host, req)
	if err != nil {
		return answer, fmt.Errorf("pinning this node's key: %w", err)
	}
	_, err = m.host.Barrier(ctx)
	return answer, err
}

// servePin is the leader's side.
func (m *Manager) servePin(ctx context.Context, peer identity.Member, req pinRequest) (answer pinAnswer, err error) {
	if _, err := m.host.Leading(); err != nil {
		return answer, err
	}
	v := m.host.State()
	rec, registered := v.Node(peer.Node)
	local := peer.Node == m.host.ID && peer.Key() == ""
	proved := peer.Key() == req.Key && membership.PinOf(rec).Allows(peer)
	switch {
	case v.ClusterVersion() < fsm.Version7:
		return answer, outcome.Refuse("keys are pinned from cluster version 7: run murderctl cluster finalize")
	case !registered || rec.Index != req.Index:
		return answer, outcome.Refuse("the record of node %s has changed in the meantime", peer.Node)
	case !local && !proved:
		return answer, outcome.Refuse("node %s has opened this connection with another key", peer.Node)
	case req.Next == nil:
		return answer, m.host.Propose(ctx, fsm.RegisterNode{Node: membership.WithKeys(rec, req.Key)})
	}

	next, err := x509.ParsePKIXPublicKey(req.Next)
	if err != nil {
		return answer, outcome.Refuse("public key: %v", err)
	}
	rec = membership.WithKeys(rec, req.Key, identity.KeyHash(req.Next))
	if err := m.host.Propose(ctx, fsm.RegisterNode{Node: rec}); err != nil {
		return answer, err
	}
	answer.Endorsements, err = membership.Endorse(m.host.State(), m.node.Keys(), peer.Node, next)
	return answer, err
}

// unpinned lets the leader report the nodes that have been offline since the upgrade to cluster version 7.
func (m *Manager) unpinned() (found []admin.Finding) {
	v := m.host.State()
	if m.host.Leader() != m.host.ID || v.ClusterVersion() < fsm.Version7 {
		return nil
	}
	for rec := range v.Nodes {
		if len(membership.PinOf(rec).Keys) == 0 {
			found = append(found, admin.Finding{Level: admin.LevelNotice, Kind: "certificate", Subject: rec.ID,
				Detail: "its key is not pinned yet, so a host with the cluster CA's key could authenticate as this node",
				Diagnosis: admin.Diagnose("unpinned", "The key of "+rec.ID+" is not pinned",
					admin.Run("systemctl start murderd").On(rec.ID),
					admin.See("docs/runbooks/dead-node.md").When("if it is permanently gone"))})
		}
	}
	return found
}
