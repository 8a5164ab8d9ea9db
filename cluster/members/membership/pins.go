package membership

import (
	"crypto"
	"crypto/x509"
	"slices"
	"strconv"
	"strings"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// attrKeys in a node's record has the hashes of its public keys, separated by spaces. It needs cluster version 7,
// because earlier releases change their key at every renewal.
const attrKeys = "keys"

// PinOf returns the pin in a record.
func PinOf(rec fsm.Node) identity.Pin {
	return identity.Pin{Role: RoleOf(rec.Role), Keys: strings.Fields(rec.Attributes[attrKeys])}
}

// WithKeys returns a record that pins these key hashes and no others.
func WithKeys(rec fsm.Node, keys ...string) fsm.Node {
	return withAttribute(rec, attrKeys, strings.Join(keys, " "))
}

// Pins returns the pins in a map, or nil before cluster version 7.
func Pins(v *fsm.View) identity.Pins {
	if v.ClusterVersion() < fsm.Version7 {
		return nil
	}
	return mapPins{v}
}

type mapPins struct{ view *fsm.View }

func (p mapPins) Position() identity.Position {
	at := identity.Position{Index: p.view.Index()}
	if epoch := p.view.Setting(fsm.SettingEpoch); epoch != "" {
		at.Epoch, _ = strconv.ParseUint(epoch, 10, 64) // written by FinishRecovery
	}
	return at
}

func (p mapPins) Lookup(node string) (identity.Pin, bool) {
	rec, ok := p.view.Node(node)
	if !ok {
		return identity.Pin{}, false
	}
	return PinOf(rec), true
}

// RosterOf copies the pins in a map. It returns nil before cluster version 7.
func RosterOf(v *fsm.View) *identity.Roster {
	pins := Pins(v)
	if pins == nil {
		return nil
	}
	r := &identity.Roster{At: pins.Position(), Members: make(map[string]identity.Pin)}
	for rec := range v.Nodes {
		r.Members[rec.ID] = PinOf(rec)
	}
	return r
}

// TokenPins returns the coordinators' keys, or none unless all coordinators have pinned theirs.
func TokenPins(v *fsm.View) identity.TokenPins {
	pins := Pins(v)
	if pins == nil {
		return identity.TokenPins{}
	}

	t := identity.TokenPins{At: pins.Position()}
	for rec := range v.Nodes {
		if rec.Role != fsm.RoleCoordinator {
			continue
		}
		keys := PinOf(rec).Keys
		if len(keys) == 0 {
			return identity.TokenPins{}
		}
		t.Keys = append(t.Keys, keys...)
	}
	return t
}

// Endorse returns the leader's endorsements for a key. The map must pin that key: an endorsement with a position after
// the node's removal would undo the removal for peers that are a little behind.
func Endorse(v *fsm.View, leader *identity.Keys, node string, pub crypto.PublicKey) ([]byte, error) {
	der, err := x509.MarshalPKIXPublicKey(pub)
	if err != nil {
		return nil, outcome.Refuse("public key: %v", err)
	}
	pins := mapPins{v}
	pin, _ := pins.Lookup(node)
	if !slices.Contains(pin.Keys, identity.KeyHash(der)) {
		return nil, outcome.NotProposed("the record of node %s has changed in the meantime", node)
	}

	subject := identity.Member{Cluster: leader.Self.Cluster, Node: node, Role: pin.Role}
	return leader.EndorseKey(pub, subject, pins.Position())
}
