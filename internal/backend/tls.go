package backend

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"murder/internal/tlsconf"
)

// NeedStartTLS reports whether the policy demands StartTLS and it has not happened yet.
func (c *Conn) NeedStartTLS() bool { return c.terms.TLS == StartTLS && !c.secure }

// Secured reports whether a password may be sent: TLS, or a server on this host.
func (c *Conn) Secured() bool {
	if c.secure {
		return true
	}
	addr, err := netip.ParseAddrPort(c.raw.RemoteAddr().String())
	return err == nil && addr.Addr().Unmap().IsLoopback()
}

// StartTLS performs the handshake, after the server has agreed. Drop whatever was buffered before.
// After an error, which wraps ErrTLS, the connection must be closed.
func (c *Conn) StartTLS(ctx context.Context) error {
	if c.secure {
		return fmt.Errorf("%w: already done", ErrTLS)
	}
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, dialAll)
		defer cancel()
	}
	if err := c.terms.tlsErr; err != nil {
		return fmt.Errorf("%w: %w", ErrTLS, err)
	}
	still := &stillable{Conn: c.raw}
	conn := tls.Client(still, c.terms.tls)
	if err := conn.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrTLS, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Conn, c.secure, c.below = conn, true, still
	return nil
}

// sessionCache is how many sessions of a server can be resumed.
const sessionCache = 32

func (set Settings) tlsConfig() (*tls.Config, error) {
	cfg := &tls.Config{
		MinVersion:         tls.VersionTLS12,
		ServerName:         set.TLSName,
		ClientSessionCache: tls.NewLRUClientSessionCache(sessionCache),
	}
	if cfg.ServerName == "" {
		cfg.ServerName = set.Host
	}
	if set.Certificate != nil {
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return set.Certificate() }
	}
	if set.Verify == VerifyPin && len(set.Pins) == 0 && len(set.Trusted) == 0 {
		return nil, errors.New("no pins")
	}
	trusted, err := set.trustedPool()
	if err != nil {
		return nil, err
	}
	// Whatever replaces the standard check runs in VerifyConnection, which resumed sessions pass too.
	cfg.InsecureSkipVerify = true
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		return set.verify(state.PeerCertificates, trusted, cfg.ServerName)
	}
	return cfg, nil
}

func (set Settings) trustedPool() (*x509.CertPool, error) {
	trusted := x509.NewCertPool()
	for _, der := range set.Trusted {
		cert, err := x509.ParseCertificate([]byte(der))
		if err != nil {
			return nil, fmt.Errorf("trusted certificate: %w", err)
		}
		trusted.AddCert(cert)
	}
	return trusted, nil
}

func (set Settings) roots() *x509.CertPool {
	if set.RootCAs == nil {
		return nil
	}
	return set.RootCAs()
}

// expectedName returns name if the certificate must have it, otherwise "".
func (set Settings) expectedName(leaf *x509.Certificate, name string) string {
	if set.Verify == VerifyName && !slices.Contains(set.Trusted, string(leaf.Raw)) {
		return name
	}
	return ""
}

func (set Settings) pinned(leaf *x509.Certificate) bool {
	pin := Pin(leaf)
	return slices.ContainsFunc(set.Pins, func(p string) bool { return strings.EqualFold(p, pin) })
}

// verify checks the certificates that a server has sent. trusted holds Settings.Trusted.
func (set Settings) verify(chain []*x509.Certificate, trusted *x509.CertPool, name string) error {
	leaf := chain[0]
	signedBy := func(roots *x509.CertPool) error {
		_, err := tlsconf.Verify(chain, roots, set.expectedName(leaf, name))
		return err
	}
	if len(set.Trusted) > 0 {
		if err := signedBy(trusted); err == nil || set.Verify == VerifyNone {
			return err
		}
	}
	switch set.Verify {
	case VerifyCA, VerifyName:
		return signedBy(set.roots())
	case VerifyPin:
		if !set.pinned(leaf) {
			return fmt.Errorf("the key %s is not pinned", Pin(leaf))
		}
	case VerifyNone:
	}
	return nil
}

// Pin returns what Settings.Pins compares: the SHA-256 of a certificate's public key, in hexadecimal.
func Pin(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}
