package tlsconf

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
)

var errNoName = errors.New("the address has no host name to compare with the certificate")

// Peer says which certificates a TLS client accepts from a server. No combination of its fields accepts what a CA has
// issued without a name: other hosts can get a certificate from the same CA, also from a private one.
type Peer struct {
	Name  string // expected in the certificate, and sent as SNI
	Alias string // another name that is accepted, or ""

	// CAs returns the trusted CAs. If it is nil or returns nil, they are the system's.
	CAs func() *x509.CertPool
	// AnyName accepts any name in a certificate that is itself among the CAs.
	AnyName bool

	// Pins replace CAs, names and dates. See Pin.
	Pins []string
	// Registered are the server's own certificates or its CAs'. They replace CAs and Pins.
	Registered []*x509.Certificate

	// Seen, if it is set, gets the expiry of each chain that a handshake has verified.
	Seen func(Expiry)
}

// Client returns the configuration for connections to the server.
func (p Peer) Client() *tls.Config {
	// RootCAs cannot be reloaded, so VerifyConnection replaces the standard check. Resumed sessions pass it too.
	cfg := Unverified(p.Name)
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		expiry, err := p.Verify(state.PeerCertificates)
		if p.Seen != nil {
			p.Seen(expiry)
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		return nil
	}
	return cfg
}

// Unverified returns a configuration that accepts any certificate. It is for connections that carry no secret, and for
// operators who have turned verification off.
func Unverified(name string) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, ServerName: name, InsecureSkipVerify: true}
}

// Verify checks the chain that a server has sent, and returns when it becomes invalid. Along with an error it returns
// the expired certificate, if that is the cause. An x509.HostnameError means that only the name is wrong.
func (p Peer) Verify(sent []*x509.Certificate) (Expiry, error) {
	leaf := sent[0]
	if len(p.Registered) == 0 && len(p.Pins) > 0 {
		return Expiry{}, p.checkPin(leaf)
	}

	roots := p.roots()
	chains, err := chainsTo(roots, sent)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		if expiry := expiryOf(invalid.Cert, !invalid.Cert.Equal(leaf)); expiry.Expired() {
			return expiry, err
		}
	}
	if len(p.Registered) > 0 && errors.As(err, new(x509.UnknownAuthorityError)) {
		err = fmt.Errorf("it does not match a registered certificate: %w", err)
	}
	if err != nil {
		return Expiry{}, err
	}

	chosen := roots != nil && len(chains[0]) == 1 && (p.AnyName || len(p.Registered) > 0) // the operator has named this very certificate
	if err := p.checkName(leaf); err != nil && !chosen {
		return Expiry{}, err
	}
	return ofChains(chains, 0), nil
}

func (p Peer) roots() *x509.CertPool {
	switch {
	case len(p.Registered) > 0:
		return poolOf(p.Registered)
	case p.CAs != nil:
		return p.CAs()
	}
	return nil
}

func (p Peer) checkName(leaf *x509.Certificate) error {
	switch {
	case p.Name == "":
		return errNoName
	case p.Alias != "" && leaf.VerifyHostname(p.Alias) == nil:
		return nil
	}
	return leaf.VerifyHostname(p.Name)
}

func (p Peer) checkPin(leaf *x509.Certificate) error {
	pin := Pin(leaf)
	if !slices.ContainsFunc(p.Pins, func(other string) bool { return strings.EqualFold(other, pin) }) {
		return fmt.Errorf("the key %s is not pinned", pin)
	}
	return nil
}

// Pin returns the SHA-256 of a certificate's public key (SPKI), in hexadecimal.
func Pin(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// chainsTo builds the chains from the first certificate to roots, or to the system's CAs. It compares no name.
func chainsTo(roots *x509.CertPool, certs []*x509.Certificate) ([][]*x509.Certificate, error) {
	return certs[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: poolOf(certs[1:])})
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool
}
