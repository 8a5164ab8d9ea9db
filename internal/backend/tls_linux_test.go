package backend

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"os/exec"
	"testing"

	"murder/internal/mbox"
	"murder/internal/tlsconf"
	"murder/internal/tlsconf/certtest"
)

func TestCAsNeedTheName(t *testing.T) {
	if os.Getenv("MURDER_TEST_OWN_PROCESS") == "" { // a process loads the system's CAs only once
		t.Setenv("MURDER_TEST_OWN_PROCESS", "1")
		if out, err := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}

	issue := func(parent *tls.Certificate, name string) *tls.Certificate {
		return certtest.Issue(t, parent, name, 90)
	}
	public, private, own := issue(nil, "public"), issue(nil, "private"), issue(nil, "own")
	t.Setenv("SSL_CERT_FILE", certtest.Write(t, t.TempDir()+"/ca.pem", public))
	middle := issue(public, "middle")
	named, unrelated, bare := issue(middle, "be1.test"), issue(middle, "unrelated.test"), issue(middle, "unrelated.test")
	bare.Certificate = bare.Certificate[:1]
	internal, pins := issue(private, "unrelated.test"), []string{tlsconf.Pin(named.Leaf)}

	der := func(c *tls.Certificate) []string { return []string{string(c.Leaf.Raw)} }
	file := func(c *tls.Certificate) func() *x509.CertPool {
		pool := x509.NewCertPool()
		pool.AddCert(c.Leaf)
		return pool.Clone
	}
	for name, c := range map[string]struct {
		cert *tls.Certificate
		set  Settings
		ok   bool
	}{
		"another name":                 {unrelated, Settings{}, false},
		"the servername":               {named, Settings{}, true},
		"the host":                     {issue(public, "localhost"), Settings{}, true},
		"tls_name":                     {unrelated, Settings{TLSName: "unrelated.test"}, true},
		"not tls_name":                 {named, Settings{TLSName: "unrelated.test"}, false},
		"name wants the host":          {named, Settings{Verify: VerifyName}, false},
		"no pool":                      {unrelated, Settings{RootCAs: func() *x509.CertPool { return nil }}, false},
		"public ca_file":               {unrelated, Settings{RootCAs: file(public)}, false},
		"public ca_file, named":        {named, Settings{RootCAs: file(public)}, true},
		"private ca_file":              {internal, Settings{RootCAs: file(private)}, false},
		"private ca_file, named":       {issue(private, "be1.test"), Settings{RootCAs: file(private)}, true},
		"itself in ca_file":            {unrelated, Settings{RootCAs: file(unrelated)}, true},
		"registered":                   {unrelated, Settings{Trusted: der(unrelated), Verify: VerifyName}, true},
		"registered, not the system's": {named, Settings{Trusted: der(own)}, false},
		"registered, not ca_file":      {internal, Settings{Trusted: der(own), RootCAs: file(private)}, false},
		"registered, not pins":         {named, Settings{Trusted: der(own), Verify: VerifyPin, Pins: pins}, false},
		"registered, not any":          {named, Settings{Trusted: der(own), Verify: VerifyNone}, false},
		"registered private CA":        {internal, Settings{Trusted: der(private)}, false},
		"registered private CA, named": {internal, Settings{Trusted: der(private), TLSName: "unrelated.test"}, true},
		"registered public CA":         {bare, Settings{Trusted: der(middle)}, false},
		"registered public CA, named":  {named, Settings{Trusted: der(middle)}, true},
	} {
		c.set.Host, c.set.TLS = "localhost", Implicit
		c.set.Ports = map[Service]int{IMAP: certtest.Serve(t, func() *tls.Certificate { return c.cert })}
		conn, err := New(Config{Servers: map[mbox.Server]Settings{"be1.test": c.set}}).Dial(t.Context(), "be1.test", IMAP)
		if err == nil {
			conn.Close()
		}
		if c.ok && err != nil || !c.ok && !errors.Is(err, ErrTLS) {
			t.Errorf("%s: %v", name, err)
		}
	}

	if _, err := (tlsconf.Peer{AnyName: true}).Verify([]*x509.Certificate{middle.Leaf}); err == nil {
		t.Error("a client without a name accepts the system's CAs")
	}
}
