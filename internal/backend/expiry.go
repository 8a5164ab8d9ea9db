package backend

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"time"

	"murder/internal/mbox"
	"murder/internal/tlsconf"
)

// upgrades are the commands that start TLS, and how their positive responses begin.
var upgrades = [services]struct{ command, done string }{
	IMAP: {"p STARTTLS", "p OK"}, LMTP: {"STARTTLS", "220 "}, POP3: {"STLS", "+OK"}, Sieve: {"STARTTLS", "OK"}, NNTP: {"STARTTLS", "382"},
}

// Expiry returns when these settings stop accepting the certificate that a service presents now. It is zero if dates do not
// matter, or if the certificate is refused for another reason. Expiry does not log in, and resumes no session, which
// would hide a renewal.
func (set Settings) Expiry(ctx context.Context, server mbox.Server, svc Service) (tlsconf.Expiry, error) {
	set = set.For(server)
	if set.TLS == NoTLS || len(set.Trusted) == 0 && (set.Verify == VerifyPin || set.Verify == VerifyNone) {
		return tlsconf.Expiry{}, nil
	}
	chain, err := set.Presented(ctx, server, svc)
	if err != nil {
		return tlsconf.Expiry{}, err
	}
	expiry, _ := set.VerifyChain(server, chain) // a refusal is an outage, which the logins report
	return expiry, nil
}

// Presented returns the unverified chain of a service. It sends no password.
func (set Settings) Presented(ctx context.Context, server mbox.Server, svc Service) ([]*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, slowLimit)
	defer cancel()
	set.Verify, set.Trusted = VerifyNone, nil
	c, err := New(Config{Servers: map[mbox.Server]Settings{server: set}}).Dial(ctx, server, svc)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })() // fails only if it is closed
	bye := goodbyes[svc]
	if c.NeedStartTLS() {
		upgrade := goodbye{bye.greeted, upgrades[svc].command, upgrades[svc].done, bye.negative}
		if err := upgrade.run(c, bufio.NewReader(io.LimitReader(c, maxProbeBytes))); err != nil {
			return nil, err
		}
		if err := c.StartTLS(ctx); err != nil {
			return nil, err
		}
	}
	secured, ok := c.Conn.(*tls.Conn)
	if !ok {
		return nil, ErrTLS
	}
	if bye.command != "" { // an orderly end keeps errors out of the backend's log
		_, _ = io.WriteString(c, bye.command+"\r\n")
		_ = c.SetReadDeadline(time.Now().Add(time.Second))
		_, _ = io.CopyN(io.Discard, c, maxProbeBytes)
	}
	return secured.ConnectionState().PeerCertificates, nil
}
