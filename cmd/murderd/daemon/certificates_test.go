package daemon

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"murder/internal/config"
	"murder/internal/config/advice"
	"murder/internal/tlsconf/certtest"
)

func TestBackendCertificateFiles(t *testing.T) {
	d := &daemon{cfg: config.Default(config.Frontend), log: slog.New(slog.DiscardHandler)}
	file := certtest.Write(t, t.TempDir()+"/pem", certtest.Issue(t, nil, "old", 2))
	b := &d.cfg.Backends.Default
	b.CAFile, b.CertFile, b.KeyFile = file, file, file
	d.cfg.Backends.Servers = map[string]config.Backend{"be1": {}}
	want := func(n int) {
		t.Helper()
		err := d.reloadCertificates(d.cfg)
		if findings, notes := d.certificateFindings(), advice.CertificateNotes(d.cfg); err != nil || len(findings) != n || len(notes) != n {
			t.Errorf("want %d: %v, %v, %v", n, err, findings, notes)
		}
	}
	want(2)
	b.Verify = "pin"
	want(1)
	settings, err := d.frontendSettings(&d.cfg.Backends)
	if err != nil {
		t.Fatal(err)
	}
	be1 := settings.Servers["be1"]
	roots := be1.RootCAs()
	certtest.Write(t, file, certtest.Issue(t, nil, "new", 90))
	d.certs.Refresh(d.log)
	if c, err := be1.Certificate(); err != nil || c.Leaf.Subject.CommonName != "new" || be1.RootCAs().Equal(roots) {
		t.Errorf("the renewal is not in use: %v", err)
	}
	b.KeyFile += ".missing"
	if err := checkCertificates(d.cfg); err == nil || !strings.Contains(err.Error(), b.KeyFile) {
		t.Errorf("missing key: %v", err)
	}
	d.cfg.Node.Role, d.cfg.Move.Authname = config.Coordinator, "mover"
	want(0)
}

func TestOldMasterCertificate(t *testing.T) {
	var d daemon
	cert := certtest.Issue(t, nil, "tunnel", 2)
	trust, err := d.certs.Trust("migration", certtest.Write(t, t.TempDir()+"/ca", cert))
	if err != nil {
		t.Fatal(err)
	}
	verifyTunnel(fmt.Sprint("127.0.0.1:", certtest.Serve(t, func() *tls.Certificate { return cert })), trust.Client("127.0.0.1"))
	if list := d.certs.List(); len(list) != 1 || !list[0].Soon() {
		t.Errorf("got %v", list)
	}
	if findings := d.certificateFindings(); len(findings) > 0 {
		t.Errorf("without a migration: %v", findings)
	}
}
