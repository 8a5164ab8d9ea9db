package listen

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/tlsconf/certtest"
)

func TestHandshakeFailuresHaveACause(t *testing.T) {
	server := &tls.Config{Certificates: []tls.Certificate{*certtest.Issue(t, nil, "mail.test", 1)}, NextProtos: []string{"imap"}}
	offers := func(cfg *tls.Config) func(net.Conn) {
		cfg.ServerName = "mail.test"
		return func(c net.Conn) { tls.Client(c, cfg).Handshake() }
	}
	closesAtCertificate := func(c net.Conn) {
		offers(&tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error { return c.Close() }})(c)
	}

	for name, c := range map[string]struct {
		client func(net.Conn)
		want   string // "" for no line
	}{
		"health check":   {func(net.Conn) {}, ""},
		"TLS 1.0":        {offers(&tls.Config{MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS10}), "unsupported versions"},
		"old cipher":     {offers(&tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_RSA_WITH_RC4_128_SHA}}), "no cipher suite"},
		"other protocol": {offers(&tls.Config{NextProtos: strings.Fields(strings.Repeat("h2 ", 1000))}), "application protocols"},
		"no alert":       {closesAtCertificate, "may not trust the certificate"},
		"plaintext":      {func(c net.Conn) { io.WriteString(c, "a LOGIN jane secret\r\n") }, "does not look like a TLS handshake"},
		"gives up":       {func(net.Conn) { time.Sleep(10 * time.Second) }, "did not start TLS"},
		"waits":          {func(c net.Conn) { io.ReadAll(c) }, "did not start TLS"},
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			go func() {
				defer far.Close()
				c.client(far)
			}()
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()

			var out strings.Builder
			err := Handshake(ctx, tls.Server(near, server))
			new(TLSFailures).Log(slog.New(slog.NewTextHandler(&out, nil)), netip.IPv6Loopback(), nil, err)

			got := out.String()
			if !strings.Contains(got, c.want) || (got == "") != (c.want == "") || len(got) > 600 || strings.Contains(got, "secret") {
				t.Errorf("%s: logged %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestTLSFailuresAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failures TLSFailures
		var out strings.Builder
		log := slog.New(slog.NewTextHandler(&out, nil))
		proxies := []netip.Prefix{netip.MustParsePrefix("192.0.2.255/32")}
		fail := func(host int) {
			failures.Log(log, netip.AddrFrom4([4]byte{192, 0, 2, byte(host)}), proxies, ErrPlaintextPort)
		}
		expect := func(what string, want int) {
			t.Helper()
			if got := strings.Count(out.String(), "\n"); got != want {
				t.Fatalf("%s: %d lines, want %d", what, got, want)
			}
		}

		fail(255)
		expect("a load balancer", 0)
		for range 500 {
			fail(254)
		}
		expect("one address", 3)
		for host := range 200 {
			fail(host)
		}
		expect("many addresses", 100)

		out.Reset()
		time.Sleep(time.Minute)
		fail(254)
		if !strings.Contains(out.String(), "suppressed=103") {
			t.Errorf("after a minute: %q", &out)
		}
	})
}
