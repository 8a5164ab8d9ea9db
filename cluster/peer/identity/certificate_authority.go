package identity

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	caLife   = 10 * 365 * 24 * time.Hour
	certLife = 90 * 24 * time.Hour
	// clockSlack is how far behind the clock of another node may be.
	clockSlack = time.Hour
)

// Member names a node of a cluster: what a certificate says.
type Member struct {
	Cluster string
	Node    string
	Role    Role
	// Admission tells apart the nodes that have had one ID: it is the log index at which this one joined. It is 0 for the node
	// that created the cluster, and for those that joined before cluster version 6.
	Admission uint64

	presented *credentials // nil unless this is the peer of a connection
}

func (m Member) uri() *url.URL {
	u := &url.URL{Scheme: "murder", Host: m.Cluster, Path: "/" + m.Node + "/" + string(m.Role)}
	if m.Admission != 0 {
		u.RawQuery = "admission=" + strconv.FormatUint(m.Admission, 10)
	}
	return u
}

// memberOf reads the name in a certificate: the URI murder://CLUSTER/NODE/ROLE[?admission=NUMBER].
func memberOf(cert *x509.Certificate) (Member, error) {
	for _, u := range cert.URIs {
		if u.Scheme != "murder" {
			continue
		}
		node, role, ok := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
		if ok && u.Host != "" && ValidID(node) {
			switch r := Role(role); r {
			case Coordinator, Frontend, Agent:
				admission, _ := strconv.ParseUint(u.Query().Get("admission"), 10, 64) // 0 if absent
				return Member{Cluster: u.Host, Node: node, Role: r, Admission: admission}, nil
			}
		}
	}
	return Member{}, errors.New("certificate does not name a node of a cluster")
}

// Authority is the cluster's own certificate authority. Only coordinators hold its key.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func NewAuthority(clusterID string, now time.Time) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	tmpl := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: "murder cluster " + clusterID},
		NotBefore:             now.Add(-clockSlack),
		NotAfter:              now.Add(caLife),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return &Authority{cert, key}, nil
}

// Issue signs a certificate for a node's public key and returns it in PEM form.
func (a *Authority) Issue(pub crypto.PublicKey, m Member, now time.Time) ([]byte, error) {
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	tmpl := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: m.Node},
		URIs:         []*url.URL{m.uri()},
		NotBefore:    now.Add(-clockSlack),
		NotAfter:     now.Add(certLife),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, a.cert, pub, a.key)
	if err != nil {
		return nil, fmt.Errorf("issuing certificate: to %s: %w", m.Node, err)
	}
	return encodeCert(der), nil
}

// Certificate is what others know it by.
func (a *Authority) Certificate() *x509.Certificate { return a.cert }

// KeyPEM is its key, for other coordinators.
func (a *Authority) KeyPEM() ([]byte, error) { return encodeKey(a.key) }

func newSerial() (*big.Int, error) {
	return rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
}

// Is reports whether this is the authority with a certificate. None is nobody's.
func (a *Authority) Is(cert *x509.Certificate) bool { return a != nil && a.cert.Equal(cert) }

// GossipKey is the key of gossip that belongs to the authority: whoever has the one can tell the other.
func (a *Authority) GossipKey() ([]byte, error) {
	secret, err := a.key.Bytes()
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, secret, nil, "murder gossip", 32)
}

// ReadAuthorities returns those whose keys the directory holds, the one in use first; none where it has no key.
func ReadAuthorities(dir string) (list []*Authority, err error) {
	keys, err := os.ReadFile(filepath.Join(dir, CAKeyFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, err
	}
	certs, err := ParseCertificates(data)
	if err != nil {
		return nil, fmt.Errorf("cluster CA certificate: %w", err)
	}
	for block, rest := pem.Decode(keys); block != nil; block, rest = pem.Decode(rest) {
		a, err := FindAuthority(pem.EncodeToMemory(block), certs...)
		if err != nil && len(list) == 0 {
			return nil, err
		}
		if err == nil { // else it was not taken up before the node stopped
			list = append(list, a)
		}
	}
	if len(list) == 0 {
		return nil, errors.New("cluster CA key: not a PEM key")
	}
	return list, nil
}

// WriteAuthorities keeps the keys of authorities, the one in use first.
func WriteAuthorities(dir string, list ...*Authority) error {
	var data []byte
	for _, a := range list {
		key, err := a.KeyPEM()
		if err != nil {
			return err
		}
		data = append(data, key...)
	}
	return WriteFile(filepath.Join(dir, CAKeyFile), data, 0o600)
}

// FindAuthority makes an authority of its key and the certificate that belongs to it.
func FindAuthority(keyPEM []byte, certs ...*x509.Certificate) (*Authority, error) {
	key, err := decodeKey(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("cluster CA key: %w", err)
	}
	for _, cert := range certs {
		if key.PublicKey.Equal(cert.PublicKey) {
			return &Authority{cert, key}, nil
		}
	}
	return nil, errors.New("the cluster CA key does not match its certificate")
}

// Fingerprint is the hash by which a join token names the authority.
func Fingerprint(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return hex.EncodeToString(sum[:])
}

// EncodeCertificates is ParseCertificates the other way round.
func EncodeCertificates(certs ...*x509.Certificate) (data []byte) {
	for _, c := range certs {
		data = append(data, encodeCert(c.Raw)...)
	}
	return data
}

// ParseCertificates reads at least one certificate.
func ParseCertificates(data []byte) (list []*x509.Certificate, err error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			return nil, errors.New("not a PEM certificate")
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		list = append(list, cert)
	}
	if len(list) == 0 {
		return nil, errors.New("not a PEM certificate")
	}
	return list, nil
}

func encodeCert(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func encodeKey(key crypto.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

func decodeKey(data []byte) (*ecdsa.PrivateKey, error) {
	block, _ := pem.Decode(data)
	if block == nil {
		return nil, errors.New("not a PEM key")
	}
	k, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	key, ok := k.(*ecdsa.PrivateKey)
	if !ok {
		return nil, errors.New("not an ECDSA key")
	}
	return key, nil
}
