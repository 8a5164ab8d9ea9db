package identity

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"
)

// Keys is what this node proves its membership with and checks that of others by.
type Keys struct {
	Self Member
	dir  string
	cert atomic.Pointer[tls.Certificate] // replaced on renewal
	now  func() time.Time
	// trusted are the authorities whose certificates count: one, and two while the cluster gets a new one.
	trusted atomic.Pointer[[]*x509.Certificate]
	roster  atomic.Pointer[Roster]

	// Known reports whether a node is a member as far as this one remembers. Its certificate may have expired, or not be
	// valid yet: the cluster was switched off for long, or a leader's clock was wrong when it issued one. A node that has
	// been removed is not known. Nil: all must be valid now.
	Known func(node string) bool
	// Admission returns the latest admission number that this node knows for an ID. It may be nil.
	Admission func(node string) uint64
	// Registered returns the pins in the local map, or nil if it has none. It may be nil.
	Registered func() Pins
}

// ReadKeys reads what the data directory of a member holds.
func ReadKeys(dir string, self Member, now func() time.Time) (*Keys, error) {
	var pems [2][]byte
	for i, name := range []string{CAFile, CertFile} {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, fmt.Errorf("reading the keys of this node: %w: restore it, or empty the data directory and join again", err)
		}
		pems[i] = data
	}
	trusted, err := ParseCertificates(pems[0])
	if err != nil {
		return nil, fmt.Errorf("cluster CA certificate: %w", err)
	}
	roster, err := readRoster(dir)
	if err != nil {
		return nil, err
	}
	k := &Keys{Self: self, dir: dir, now: now}
	k.roster.Store(roster)
	k.trusted.Store(&trusted)
	cert, err := k.parse(pems[1])
	if err != nil {
		return nil, err
	}
	k.cert.Store(cert)
	k.Self, err = memberOf(cert.Leaf) // adds the admission number
	return k, err
}

// Certificate is what this node shows to others.
func (k *Keys) Certificate() *x509.Certificate { return k.cert.Load().Leaf }

// Issuer is the authority that made this node's certificate.
func (k *Keys) Issuer() *x509.Certificate { return k.issuer(k.Certificate()) }

// Trusted are all authorities whose certificates count here.
func (k *Keys) Trusted() []*x509.Certificate { return *k.trusted.Load() }

// Trust lets the certificates of these authorities count from now on, and of no others. That of this node must be among them.
func (k *Keys) Trust(authorities ...*x509.Certificate) error {
	if !slices.ContainsFunc(authorities, k.Issuer().Equal) {
		return errors.New("this node's certificate was issued by another CA")
	}
	if err := WriteFile(filepath.Join(k.dir, CAFile), EncodeCertificates(authorities...), 0o644); err != nil {
		return err
	}
	k.trusted.Store(&authorities)
	return nil
}

// Trusts reports whether a peer's certificate was made by an authority that counts.
func (k *Keys) Trusts(chain []*x509.Certificate) bool {
	return len(chain) > 0 && k.issuer(chain[0]) != nil
}

// issuer finds who made a certificate, nil if that is nobody whom this node trusts. The authority's own dates do not count:
// RFC 5280 section 6.1 leaves a trust anchor out of the path that is validated. It is a key, and the cluster goes on with it
// until it gets a new one.
func (k *Keys) issuer(cert *x509.Certificate) *x509.Certificate {
	for _, ca := range *k.trusted.Load() {
		if cert.CheckSignatureFrom(ca) == nil {
			return ca
		}
	}
	return nil
}

// SetCertificate keeps a certificate and puts it into use; connections that exist keep theirs.
func (k *Keys) SetCertificate(pair []byte) error {
	cert, err := k.parse(pair)
	if err == nil {
		err = WriteFile(filepath.Join(k.dir, CertFile), pair, 0o600)
	}
	if err == nil {
		k.cert.Store(cert)
	}
	return err
}

func (k *Keys) parse(pair []byte) (*tls.Certificate, error) {
	cert, err := tls.X509KeyPair(pair, pair)
	if err != nil {
		return nil, fmt.Errorf("node certificate: %w", err)
	}
	m, err := memberOf(cert.Leaf)
	ca := k.issuer(cert.Leaf)
	switch {
	case err != nil:
	case m.Cluster != k.Self.Cluster || m.Node != k.Self.Node || m.Role != k.Self.Role:
		err = fmt.Errorf("it names %s", m.uri())
	case ca == nil:
		err = errors.New("it was issued by a CA that this node does not trust")
	default:
		// The authority goes along so that a joining node can compare it with the hash in its token.
		cert.Certificate = append(cert.Certificate, ca.Raw)
		return &cert, nil
	}
	return nil, fmt.Errorf("node certificate: %w", err)
}

// JoinPair keeps certificate and key in one file, so that a crash cannot leave halves that do not
// belong together.
func JoinPair(cert, key []byte) []byte { return append(slices.Clone(cert), key...) }

func NewNodeKey() (*ecdsa.PrivateKey, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	data, err := encodeKey(key)
	return key, data, err
}

// ErrStranger says that a peer is of another cluster, or that one of the two was away while the cluster got new keys.
var ErrStranger = errors.New("was not issued by a trusted CA")

// ErrOtherCluster says that a peer has another cluster ID.
var ErrOtherCluster = errors.New("belongs to cluster")

// Verify says who a peer is, or in a sentence why it is not welcome.
func (k *Keys) Verify(chain []*x509.Certificate) (Member, error) {
	if len(chain) == 0 {
		return Member{}, errors.New("peer presented no certificate")
	}
	m, err := peerOf(chain)
	if err != nil {
		return Member{}, err
	}
	if m.Cluster != k.Self.Cluster {
		return m, fmt.Errorf("node %s %w %s, node %s to cluster %s: correct the addresses, or empty the data directory of the wrong node and join it again", m.Node, ErrOtherCluster, m.Cluster, k.Self.Node, k.Self.Cluster)
	}
	if k.issuer(chain[0]) == nil {
		return m, fmt.Errorf("certificate of node %s %w: the keys of cluster %s were rotated while one of the two was offline; that node must join again with an empty data directory", m.Node, ErrStranger, k.Self.Cluster)
	}
	at, first, last := k.now(), chain[0].NotBefore, chain[0].NotAfter
	if (at.Before(first) || at.After(last)) && (k.Known == nil || !k.Known(m.Node)) {
		return m, fmt.Errorf("certificate of node %s is valid from %s to %s and the time here is %s: check the clocks; if it has expired, join the node again", m.Node, first.UTC().Format(time.RFC3339), last.UTC().Format(time.RFC3339), at.UTC().Format(time.RFC3339))
	}
	return m, k.CheckCurrent(m)
}

// CheckCurrent refuses a peer whose key is not pinned, or whose ID has since been given to another node. A stale map
// does not refuse a newer node: its key is endorsed, and admission numbers only rise.
func (k *Keys) CheckCurrent(m Member) error {
	var latest uint64
	if k.Admission != nil {
		latest = k.Admission(m.Node)
	}
	if m.Node == k.Self.Node {
		latest = max(latest, k.Self.Admission)
	}

	if m.Admission < latest {
		return fmt.Errorf("another node has joined as %s, so the one with this certificate has been removed: to bring it back, give it an unused id, empty its data directory and join it again", m.Node)
	}
	return checkPin(k.Pins(), m)
}

// ServerConfig accepts any client certificate: the port verifies it after the handshake, so that a
// refusal can be said in words where a TLS alert could not.
func (k *Keys) ServerConfig(hello *tls.ClientHelloInfo, epoch uint64) *tls.Config {
	protocols := []string{ProtocolRPC, ProtocolTunnel, ProtocolReplication, ProtocolRemoval}
	for _, p := range hello.SupportedProtos {
		if theirs, ok := RaftEpoch(p); ok && theirs >= epoch {
			protocols = append(protocols, p)
		}
	}
	c := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             protocols,
		Certificates:           []tls.Certificate{*k.cert.Load()},
		ClientAuth:             tls.RequireAnyClientCert,
		SessionTicketsDisabled: true,
	}
	if len(hello.SupportedProtos) == 1 && hello.SupportedProtos[0] == ProtocolJoin {
		c.NextProtos, c.ClientAuth = []string{ProtocolJoin}, tls.NoClientCert
	}
	return c
}

// ClientConfig verifies the server against this cluster; node is the id it must have, "" for any.
func (k *Keys) ClientConfig(alpn, node string) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         []string{alpn},
		Certificates:       []tls.Certificate{*k.cert.Load()},
		InsecureSkipVerify: true, // names of hosts mean nothing here: VerifyConnection checks the node
		VerifyConnection: func(s tls.ConnectionState) error {
			m, err := k.Verify(s.PeerCertificates)
			if err == nil && node != "" && m.Node != node {
				err = fmt.Errorf("node %s responded where node %s was expected: correct the advertised address of one of them", m.Node, node)
			}
			return err
		},
	}
}

// JoinConfig trusts only the CA and the coordinators' keys whose hashes the token carries.
func JoinConfig(clusterID, caHash string, pins TokenPins, now func() time.Time) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         []string{ProtocolJoin},
		InsecureSkipVerify: true, // VerifyConnection checks against the hash in the token
		VerifyConnection: func(s tls.ConnectionState) error {
			for _, ca := range s.PeerCertificates[1:] {
				if Fingerprint(ca) != caHash {
					continue
				}
				k := &Keys{Self: Member{Cluster: clusterID}, now: now}
				k.trusted.Store(&[]*x509.Certificate{ca})
				m, err := k.Verify(s.PeerCertificates)
				if err == nil && m.Role != Coordinator {
					err = fmt.Errorf("node %s has the role %s: only coordinators admit new nodes", m.Node, m.Role)
				}
				if err == nil {
					err = checkPin(pins, m)
				}
				return err
			}
			return fmt.Errorf("certificate of the responding node %w", ErrStranger)
		},
	}
}
