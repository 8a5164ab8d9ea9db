package tlsconf

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// issueUnder returns a certificate signed by parent, or a self-signed one.
func issueUnder(t *testing.T, parent *tls.Certificate, name string, ca bool) *tls.Certificate {
	t.Helper()
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, IsCA: ca, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	if parent == nil {
		parent = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent.Leaf, public, parent.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func TestChainAndRequiredClientCertificate(t *testing.T) {
	root := issueUnder(t, nil, "root", true)
	upper := issueUnder(t, root, "upper", true)
	lower := issueUnder(t, upper, "lower", true)
	server := issueUnder(t, lower, "mail.example.org", false)
	encode := func(certs ...*tls.Certificate) (text []byte) {
		for _, c := range certs {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Leaf.Raw})...)
		}
		return text
	}
	key, err := x509.MarshalPKCS8PrivateKey(server.PrivateKey)
	dir := t.TempDir()
	cfg := Config{CertFile: filepath.Join(dir, "cert"), KeyFile: filepath.Join(dir, "key"), ClientCAFile: filepath.Join(dir, "ca")}
	if err := errors.Join(err, os.WriteFile(cfg.CertFile, encode(server), 0o600),
		os.WriteFile(cfg.KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600),
		os.WriteFile(cfg.ClientCAFile, encode(upper, root, issueUnder(t, root, "lower", true), lower), 0o600)); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(root.Leaf)
	for _, c := range []struct {
		name              string
		client            *tls.Certificate
		require, accepted bool
	}{
		{"optional", &tls.Certificate{}, false, true},
		{"required and missing", &tls.Certificate{}, true, false},
		{"required and from another CA", issueUnder(t, nil, "hugo", false), true, false},
		{"required and given", issueUnder(t, lower, "hugo", false), true, true},
	} {
		cfg.RequireClientCert = c.require
		s, err := Load(cfg)
		if err != nil {
			t.Fatal(err)
		}
		state, _, err := handshake(t, s.TLS(), &tls.Config{RootCAs: roots, ServerName: "mail.example.org",
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.client, nil }})
		if (err == nil) != c.accepted || c.accepted && len(state.PeerCertificates) != 3 {
			t.Errorf("%s: %v, with a chain of %d", c.name, err, len(state.PeerCertificates))
		}
	}
}
