package oidc

import (
	"crypto/x509"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/tlsconf"
)

func TestGreetShowsTheCertificate(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	var inv tlsconf.Inventory
	trust, err := inv.Trust("users.oidc", "")
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{Issuer: server.URL, TLS: trust.Web("campus"), Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()}
	cfg.TLS.RootCAs = x509.NewCertPool()
	cfg.TLS.RootCAs.AddCert(server.Certificate())
	New(cfg).Greet()
	if list := inv.List(); len(list) != 1 || !list[0].At.Equal(server.Certificate().NotAfter) {
		t.Errorf("got %v", list)
	}
}
