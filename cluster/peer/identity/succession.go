package identity

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"slices"
)

// Succession is a CA's signed statement that another CA replaces it. With it, a node that missed a key rotation and the coordinators
// can still recognize each other. That only serves to tell the node of its removal: it gives no access.
type Succession struct {
	Former    []byte `json:"former"` // certificates, in DER
	Next      []byte `json:"next"`
	Signature []byte `json:"signature"`
}

// signed has a prefix that no certificate starts with.
func (s Succession) signed() []byte { return append([]byte("murder CA succession\x00"), s.Next...) }

// Endorse states that next replaces this CA.
func (a *Authority) Endorse(next *x509.Certificate) (s Succession, err error) {
	s = Succession{Former: a.cert.Raw, Next: next.Raw}
	digest := sha256.Sum256(s.signed())
	s.Signature, err = ecdsa.SignASN1(rand.Reader, a.key, digest[:])
	return s, err
}

// IdentifyLater names a peer whose certificate is from a trusted CA or one of its successors. The successions, oldest first, may
// come from that peer. Its key must be pinned or endorsed, because a stolen CA key can sign a succession too.
func (k *Keys) IdentifyLater(chain []*x509.Certificate, successions []Succession) (Member, error) {
	cas := slices.Clone(k.Trusted())
	for _, s := range successions {
		endorses := func(ca *x509.Certificate) bool {
			return slices.Equal(ca.Raw, s.Former) && ca.CheckSignature(x509.ECDSAWithSHA256, s.signed(), s.Signature) == nil
		}
		if next, err := x509.ParseCertificate(s.Next); err == nil && slices.ContainsFunc(cas, endorses) {
			cas = append(cas, next)
		}
	}

	m, err := identify(chain, cas)
	if err != nil {
		return m, err
	}
	return m, checkPin(k.Pins(), m)
}

// IdentifyEarlier names a peer whose certificate is from a trusted or a former CA. The successions must come from this node's own map.
func (k *Keys) IdentifyEarlier(chain []*x509.Certificate, successions []Succession) (Member, error) {
	cas := slices.Clone(k.Trusted())
	for _, s := range successions {
		if former, err := x509.ParseCertificate(s.Former); err == nil {
			cas = append(cas, former)
		}
	}
	return identify(chain, cas)
}

// identify ignores dates, because a removed node cannot renew its certificate.
func identify(chain, cas []*x509.Certificate) (Member, error) {
	issued := func(ca *x509.Certificate) bool { return chain[0].CheckSignatureFrom(ca) == nil }
	if len(chain) == 0 || !slices.ContainsFunc(cas, issued) {
		return Member{}, errors.New("the peer has no certificate of this cluster")
	}
	return peerOf(chain)
}
