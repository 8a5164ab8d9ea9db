// Package certtest issues certificates with chosen lifetimes for tests.
package certtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"
)

// Issue returns a certificate for name and 127.0.0.1 that can also sign. It is self-signed without a parent, and otherwise
// followed by the parent's chain without the root.
func Issue(t testing.TB, parent *tls.Certificate, name string, days int) *tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, IPAddresses: []net.IP{{127, 0, 0, 1}},
		IsCA: true, BasicConstraintsValid: true, NotBefore: time.Now().AddDate(-1, 0, 0), NotAfter: time.Now().AddDate(0, 0, days)}
	if parent == nil {
		parent = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent.Leaf, key.Public(), parent.PrivateKey)
	must(t, err)
	c := &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	if parent.Leaf.Issuer.CommonName != parent.Leaf.Subject.CommonName {
		c.Certificate = append(c.Certificate, parent.Certificate...)
	}
	c.Leaf, err = x509.ParseCertificate(der)
	must(t, err)
	return c
}

// Write replaces a file with the chains and the first one's key, and returns its name. The modification time is always the same.
func Write(t testing.TB, file string, chains ...*tls.Certificate) string {
	t.Helper()
	var text []byte
	for _, c := range chains {
		for _, der := range c.Certificate {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
		}
	}
	key, err := x509.MarshalPKCS8PrivateKey(chains[0].PrivateKey)
	must(t, err)
	must(t, os.WriteFile(file+".new", append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o644))
	must(t, os.Chtimes(file+".new", time.Time{}, time.Unix(1e9, 0)))
	must(t, os.Rename(file+".new", file))
	return file
}

// Serve runs a TLS server on 127.0.0.1 that only greets like IMAP, and returns its port.
func Serve(t testing.TB, current func() *tls.Certificate) int {
	t.Helper()
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return current(), nil }})
	must(t, err)
	var all sync.WaitGroup
	t.Cleanup(func() { l.Close(); all.Wait() })
	all.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			all.Go(func() {
				defer c.Close()
				_, _ = io.WriteString(c, "* OK ready\r\n") // the client may refuse the certificate
			})
		}
	})
	return l.Addr().(*net.TCPAddr).Port
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
