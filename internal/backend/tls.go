package backend

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"

	"murder/internal/mbox"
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

func (set Settings) tlsConfig(server mbox.Server) (*tls.Config, error) {
	peer, err := set.peer(server)
	if err != nil {
		return nil, err
	}
	cfg := peer.Client()
	if !set.Verifies() {
		cfg = tlsconf.Unverified(peer.Name)
	}

	cfg.ClientSessionCache = tls.NewLRUClientSessionCache(sessionCache)
	if set.Certificate != nil {
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return set.Certificate() }
	}
	return cfg, nil
}

// Verifies reports whether a TLS handshake checks the server's certificate.
func (set Settings) Verifies() bool { return set.Verify != VerifyNone || len(set.Trusted) > 0 }

// peer says which certificates are accepted, if the settings verify any.
func (set Settings) peer(server mbox.Server) (tlsconf.Peer, error) {
	p := tlsconf.Peer{Name: cmp.Or(set.TLSName, set.For(server).Host), CAs: set.RootCAs, AnyName: set.Verify != VerifyName}
	if p.AnyName && set.TLSName == "" { // the host is often an address, which certificates rarely have
		p.Alias = Settings{}.For(server).Host
	}

	for _, der := range set.Trusted {
		cert, err := x509.ParseCertificate([]byte(der))
		if err != nil {
			return p, fmt.Errorf("trusted certificate: %w", err)
		}
		p.Registered = append(p.Registered, cert)
	}
	if set.Verify == VerifyPin {
		if len(set.Pins) == 0 && len(set.Trusted) == 0 {
			return p, errors.New("no pins")
		}
		p.Pins = set.Pins
	}
	return p, nil
}

// VerifyChain judges the result of Presented as a handshake would. See tlsconf.Peer.Verify.
func (set Settings) VerifyChain(server mbox.Server, chain []*x509.Certificate) (tlsconf.Expiry, error) {
	peer, err := set.peer(server)
	if err != nil || !set.Verifies() {
		return tlsconf.Expiry{}, err
	}
	return peer.Verify(chain)
}
