package backend

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"murder/internal/tlsconf"
	"murder/internal/tlsconf/certtest"
)

func TestExpiry(t *testing.T) {
	root, ending := certtest.Issue(t, nil, "root", 900), certtest.Issue(t, nil, "ending", 3)
	roots := x509.NewCertPool()
	roots.AddCert(root.Leaf)
	roots.AddCert(ending.Leaf)
	own, late := certtest.Issue(t, nil, "own", 2), certtest.Issue(t, ending, "late", 90)
	trusted, pins := []string{string(own.Leaf.Raw)}, []string{tlsconf.Pin(own.Leaf)}
	for name, c := range map[string]struct {
		cert *tls.Certificate
		set  Settings
		want string
	}{
		"valid":                {certtest.Issue(t, root, "leaf", 90), Settings{}, ""},
		"leaf":                 {certtest.Issue(t, root, "leaf", 2), Settings{Verify: VerifyName}, "leaf"},
		"expired leaf":         {certtest.Issue(t, root, "leaf", -2), Settings{}, "leaf"},
		"expired intermediate": {certtest.Issue(t, certtest.Issue(t, root, "middle", -1), "leaf", 90), Settings{}, "middle"},
		"root":                 {late, Settings{}, "ending"},
		"root, but trusted":    {late, Settings{Trusted: []string{string(late.Leaf.Raw)}}, ""},
		"unverified":           {own, Settings{Verify: VerifyNone}, ""},
		"pinned":               {own, Settings{Verify: VerifyPin, Pins: pins}, ""},
		"trusted":              {own, Settings{Verify: VerifyNone, Trusted: trusted}, "own"},
		"trusted and pinned":   {own, Settings{Verify: VerifyPin, Pins: pins, Trusted: trusted}, "own"},
	} {
		c.set.TLS, c.set.RootCAs = Implicit, roots.Clone
		c.set.Ports = map[Service]int{IMAP: certtest.Serve(t, func() *tls.Certificate { return c.cert })}
		e, err := c.set.Expiry(t.Context(), "127.0.0.1", IMAP)
		if err != nil || e.Soon() != (c.want != "") || e.Soon() && e.Subject != c.want {
			t.Errorf("%s: %v, %v", name, e, err)
		}
	}
}
