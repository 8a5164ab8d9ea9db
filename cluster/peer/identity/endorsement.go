package identity

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"net/url"
)

// An endorsement is a leader's statement that a key was pinned for a node at a position. It is signed with the leader's
// node key, never with the CA's. A node presents its own endorsement, then that of its signer, and so on, so that a peer
// with old pins can follow them back to a coordinator that it knows.
//
// Endorsements have the form of certificates, so that they travel in the TLS handshake. Their dates mean nothing.

const (
	// maxEndorsements limits a chain. It grows by one or two with each rotation and each generation of coordinators.
	maxEndorsements = 64
	positionFormat  = "epoch=%d&index=%d"
)

// EndorseKey returns the endorsements, in PEM form, for a key that is pinned for m at a position.
func (k *Keys) EndorseKey(pub crypto.PublicKey, m Member, at Position) ([]byte, error) {
	own := k.cert.Load()
	name := m.uri()
	name.RawQuery = fmt.Sprintf(positionFormat, at.Epoch, at.Index)
	template := &x509.Certificate{URIs: []*url.URL{name}, NotBefore: own.Leaf.NotBefore, NotAfter: own.Leaf.NotAfter}
	der, err := x509.CreateCertificate(rand.Reader, template, own.Leaf, pub, own.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("endorsing the key of node %s: %w", m.Node, err)
	}

	signers := endorsementsIn(own.Certificate)
	if len(signers) == 0 { // this node created the cluster, or joined before version 7
		signers = [][]byte{own.Leaf.Raw}
	}
	return appendCerts(encodeCert(der), signers[:min(len(signers), maxEndorsements-1)]), nil
}

// Renew installs a new certificate for this node's present key, and keeps the key's endorsements.
func (k *Keys) Renew(certPEM []byte) error {
	own := k.cert.Load()
	keyPEM, err := encodeKey(own.PrivateKey)
	if err != nil {
		return err
	}
	return k.SetCertificate(JoinPair(appendCerts(certPEM, endorsementsIn(own.Certificate)), keyPEM))
}

// endorsementsIn returns what this node's own chain has between its certificate and the CA's.
func endorsementsIn(chain [][]byte) [][]byte { return chain[1 : len(chain)-1] }

func appendCerts(data []byte, certs [][]byte) []byte {
	for _, der := range certs {
		data = append(data, encodeCert(der)...)
	}
	return data
}

// endorsed reports whether a peer's key is newer than the pins, and descends from a coordinator's key in them.
func endorsed(pins Pins, m Member) bool {
	if m.presented == nil || len(m.presented.endorsements) == 0 {
		return false
	}
	chain := m.presented.endorsements
	subject, err := peerOf(chain)
	if err != nil || subject.Node != m.Node || subject.Role != m.Role || subject.Key() != m.Key() {
		return false
	}

	for chain = chain[:min(len(chain), maxEndorsements)]; len(chain) > 1; chain = chain[1:] {
		statement := chain[0]
		if !pins.Position().before(endorsedAt(statement)) {
			return false // the pins would have this key, unless it has been revoked
		}
		signer, err := peerOf(chain[1:])
		if err != nil || signer.Role != Coordinator {
			return false
		}
		if chain[1].CheckSignature(x509.ECDSAWithSHA256, statement.RawTBSCertificate, statement.Signature) != nil {
			return false
		}
		if pin, _ := pins.Lookup(signer.Node); pin.Allows(signer) {
			return true
		}
	}
	return false
}

// endorsedAt takes a certificate that names a member. It returns the zero position if that is no endorsement.
func endorsedAt(cert *x509.Certificate) (at Position) {
	if _, err := fmt.Sscanf(cert.URIs[0].RawQuery, positionFormat, &at.Epoch, &at.Index); err != nil {
		return Position{}
	}
	return at
}
