package identity

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"slices"
)

// From cluster version 7 a certificate is not enough: the peer's key must be pinned in its record. So the CA's key
// alone opens no connection, and removing a node revokes its data directory. See docs/design/node-keys.md.

// keyHashSize keeps join tokens short. A pin only has to resist second preimages.
const keyHashSize = 18

// KeyHash returns the pin of a public key in PKIX form.
func KeyHash(publicKey []byte) string {
	sum := sha256.Sum256(publicKey)
	return base64.RawURLEncoding.EncodeToString(sum[:keyHashSize])
}

// Position is a point in the cluster's history. A recovery starts a new epoch, and may reuse log indexes.
type Position struct {
	Epoch uint64 `json:"e,omitempty"`
	Index uint64 `json:"i"`
}

func (p Position) before(q Position) bool {
	return cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Index, q.Index)) < 0
}

// Pin is what a node's record requires of a peer with its ID.
type Pin struct {
	Role Role `json:"role"`
	// Keys has two hashes during a rotation. It has none, and allows any key, if the node has not reached the leader
	// since the upgrade to cluster version 7.
	Keys []string `json:"keys,omitempty"`
}

// Allows reports whether a peer has the pinned role and key.
func (p Pin) Allows(m Member) bool {
	return p.Role == m.Role && (len(p.Keys) == 0 || slices.Contains(p.Keys, m.Key()))
}

// Pins are the pins of all members at one position.
type Pins interface {
	Position() Position
	Lookup(node string) (Pin, bool)
}

// TokenPins are the coordinators' keys in a join token. The zero value pins nothing.
type TokenPins struct {
	At   Position `json:"p"`
	Keys []string `json:"k"`
}

// Position implements Pins.
func (t TokenPins) Position() Position { return t.At }

// Lookup implements Pins. It ignores the ID, because any coordinator may admit a node.
func (t TokenPins) Lookup(string) (Pin, bool) { return Pin{Role: Coordinator, Keys: t.Keys}, true }

// credentials are what a peer has presented in a handshake, in addition to its name.
type credentials struct {
	key          string
	endorsements []*x509.Certificate
}

// Key returns the hash of the key that a peer has presented, or "" if m does not come from a connection.
func (m Member) Key() string {
	if m.presented == nil {
		return ""
	}
	return m.presented.key
}

// peerOf reads a chain of at least one certificate, and verifies nothing.
func peerOf(chain []*x509.Certificate) (Member, error) {
	m, err := memberOf(chain[0])
	m.presented = &credentials{key: KeyHash(chain[0].RawSubjectPublicKeyInfo), endorsements: chain[1:]}
	return m, err
}

// Pinned reports whether pins, which may be nil, admit the peer of an established connection.
func Pinned(pins Pins, chain []*x509.Certificate) bool {
	m, err := peerOf(chain)
	return err == nil && checkPin(pins, m) == nil
}

func checkPin(pins Pins, m Member) error {
	if pins == nil {
		return nil
	}

	pin, registered := pins.Lookup(m.Node)
	switch {
	case pin.Allows(m), endorsed(pins, m):
		return nil
	case !registered:
		return NotRegistered(m)
	}
	return fmt.Errorf("the peer that claims to be %s %s does not have that node's pinned key: if it is your node, "+
		"empty its data directory and join it again; if not, see docs/runbooks/compromise.md", m.Role, m.Node)
}

// NotRegistered is the reason for refusing a peer that has no record.
func NotRegistered(m Member) error {
	return fmt.Errorf("node %s is not registered in cluster %s, so it has been removed: "+
		"to bring it back, empty its data directory and join it again", m.Node, m.Cluster)
}
