package pki

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

// A rotation replaces the cluster CA, and with it the gossip key, while the cluster keeps running. The current step is
// a replicated setting, so it survives any node and the operator's terminal. Each node carries out the step
// (rotation_steps.go) and reports that in its status. The next step begins when all registered nodes have done so.

// The steps.
const (
	stepTrust = "trust" // every node trusts the new authority as well, and every coordinator has its key
	stepUse   = "use"   // every node gets a certificate of the new one, and gossip uses the new key
	stepDrop  = "drop"  // the old ones count no more
	stepDone  = "done"  // all nodes have said so
)

// settingKeys has the step.
const settingKeys = "cluster-keys"

type keysStep struct {
	Step      string `json:"step"`
	Authority string `json:"authority"` // certificate of the new one, PEM

	index uint64 // of the setting, 0 before the first rotation
}

func readStep(v *fsm.View) (s keysStep) {
	for row := range v.Settings {
		if row.Key == settingKeys && json.Unmarshal([]byte(row.Value), &s) == nil {
			s.index = row.Index
		}
	}
	return s
}

// over reports whether the keys are not being replaced.
func (s keysStep) over() bool { return s.index == 0 || s.Step == stepDone }

// certificate is that of the new authority.
func (s keysStep) certificate() (*x509.Certificate, error) {
	certs, err := identity.ParseCertificates([]byte(s.Authority))
	if err != nil {
		return nil, fmt.Errorf("new CA certificate: %w", err)
	}
	return certs[0], nil
}

// NodeStatus reports how far this node has followed the rotation.
func (m *Manager) NodeStatus() *admin.NodeKeys {
	k := &admin.NodeKeys{Taken: m.taken.Load()}
	if why := m.waits.Load(); why != nil {
		k.Waits = *why
	}
	return k
}

// Status summarizes the rotation from the status of all nodes. This node must be a member.
func (m *Manager) Status(nodes []admin.NodeStatus) *admin.Keys {
	ca := m.node.Keys().Issuer()
	k := &admin.Keys{Authority: identity.Fingerprint(ca), Expires: ca.NotAfter}
	s := readStep(m.host.State())
	for _, node := range nodes {
		why := ""
		switch {
		case node.Error != "":
			why = "does not respond: " + node.Error
		case node.Keys == nil:
			why = fmt.Sprintf("runs version %s, which cannot rotate keys: upgrade it", node.Version)
		case node.Keys.Taken == s.index, s.over():
			continue
		case node.Keys.Waits != "":
			why = node.Keys.Waits
		default:
			why = "has not completed this step yet"
		}
		k.Waits = append(k.Waits, admin.KeysWait{Node: node.ID, Why: why})
	}
	if !s.over() {
		k.Step = s.Step
	}
	return k
}

// RotateKeys begins the next step if all nodes have taken the one before, and says how the keys are. It begins a rotation only
// when asked to, and then goes on with one that is under way.
func (m *Manager) RotateKeys(ctx context.Context, req admin.RotateRequest) (admin.Keys, error) {
	own := m.node.Keys()
	switch {
	case own == nil:
		return admin.Keys{}, service.ErrNotMember
	case own.Self.Role != identity.Coordinator:
		return admin.Keys{}, outcome.Refuse("node %s has the role %s and has no CA key: run the command on a coordinator", m.host.ID, own.Self.Role)
	}
	ctx, cancel := commit.WithDeadline(ctx)
	defer cancel()
	if _, err := m.host.Barrier(ctx); err != nil {
		return admin.Keys{}, err
	}
	s := readStep(m.host.State())
	keys := m.host.Status(ctx).Keys
	var err error
	switch {
	case keys.Step == "" && !req.Begin:
		return *keys, nil
	case keys.Step == "" && len(keys.Waits) > 0:
		return *keys, refuseBegin(keys.Waits)
	case keys.Step == "":
		err = m.begin(ctx, own, s)
	case len(keys.Waits) > 0 && s.Step == stepTrust && m.orphaned(ctx, s):
		m.host.Log.Warn("no node has the new CA's key any more; restarting the key rotation")
		err = m.begin(ctx, own, s)
	case len(keys.Waits) > 0:
		return *keys, nil
	case s.Step == stepTrust:
		err = m.beginUse(ctx, s)
	case s.Step == stepUse:
		err = m.propose(ctx, s, keysStep{Step: stepDrop, Authority: s.Authority})
	case s.Step == stepDrop:
		err = m.propose(ctx, s, keysStep{Step: stepDone, Authority: s.Authority})
	}
	if err != nil {
		return *keys, err
	}
	return *m.host.Status(ctx).Keys, nil
}

func refuseBegin(waits []admin.KeysWait) error {
	var who []string
	for _, w := range waits {
		who = append(who, w.Node+" "+w.Why)
	}
	return outcome.Refuse("nothing was changed, because every node must take part: %s; start the nodes that are down, or remove them with murderctl node remove", strings.Join(who, "; "))
}

// begin draws a new authority. Its key is with this node alone until the others have asked for it.
func (m *Manager) begin(ctx context.Context, keys *identity.Keys, s keysStep) error {
	ca, err := identity.NewAuthority(keys.Self.Cluster, m.host.Now())
	if err != nil {
		return err
	}
	m.next.Store(ca)
	return m.propose(ctx, s, keysStep{Step: stepTrust, Authority: string(identity.EncodeCertificates(ca.Certificate()))})
}

func (m *Manager) beginUse(ctx context.Context, s keysStep) error {
	if err := m.endorse(ctx, s); err != nil {
		return err
	}
	if err := m.revokeTokens(ctx); err != nil {
		return err
	}
	return m.propose(ctx, s, keysStep{Step: stepUse, Authority: s.Authority})
}

// orphaned reports whether the key of the new authority was lost with the node that drew it: nobody who answers has it. No
// certificate has been made by it yet.
func (m *Manager) orphaned(ctx context.Context, s keysStep) bool {
	cert, err := s.certificate()
	if err == nil {
		_, err = m.authority(ctx, cert)
	}
	return err != nil
}

// revokeTokens takes those that name the old authority off the list: whoever comes with one does not find the cluster any more.
func (m *Manager) revokeTokens(ctx context.Context) error {
	for t := range m.host.State().Tokens {
		if err := m.host.Propose(ctx, fsm.RevokeToken{ID: t.ID}); err != nil {
			return err
		}
	}
	return nil
}

// propose changes the step, if nobody else has done so meanwhile.
func (m *Manager) propose(ctx context.Context, old, next keysStep) error {
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	if old.index == 0 {
		old.index = fsm.IfAbsent
	}
	err = m.host.Propose(ctx, fsm.SetSetting{Key: settingKeys, Value: string(value), IfIndex: old.index})
	var refused *commit.RefusedError
	if errors.As(err, &refused) && refused.Refusal == fsm.RefusedChanged {
		return nil // by another operator, who is as far
	}
	if err == nil {
		m.host.Log.Info("rotating the cluster's keys", "step", next.Step)
	}
	return err
}

// authority finds the key of an authority: here, or with another coordinator.
func (m *Manager) authority(ctx context.Context, cert *x509.Certificate) (*identity.Authority, error) {
	for _, ca := range []*identity.Authority{m.ca.Load(), m.next.Load()} {
		if ca.Is(cert) {
			return ca, nil
		}
	}
	return m.askAuthority(ctx, authorityRequest{identity.Fingerprint(cert)}, cert)
}

// held finds an authority whose key is here by its hash; the one in use if that is empty.
func (m *Manager) held(hash string) (*identity.Authority, error) {
	list := []*identity.Authority{m.ca.Load(), m.next.Load()}
	at := slices.IndexFunc(list, func(ca *identity.Authority) bool {
		return ca != nil && (hash == "" || identity.Fingerprint(ca.Certificate()) == hash)
	})
	if at < 0 || hash == "" && at > 0 {
		return nil, outcome.NotProposed("node %s does not have the CA key yet", m.host.ID)
	}
	return list[at], nil
}
