package tlsconf

import (
	"crypto/rand"
	"crypto/x509"
	"os"
	"strings"
	"testing"
	"time"

	"murder/internal/tlsconf/certtest"
)

func TestFlawedFileReplacesNothing(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for want, spoil := range map[string]func(file string){
		"is truncated": func(file string) {
			text, err := os.ReadFile(certtest.Write(t, file, certtest.Issue(t, nil, "new", 90)))
			must(err)
			must(os.WriteFile(file, append(text, text[:200]...), 0o600))
		},
		"not valid before": func(file string) {
			c := certtest.Issue(t, nil, "new", 90)
			c.Leaf.NotBefore = time.Now().AddDate(0, 0, 2)
			der, err := x509.CreateCertificate(rand.Reader, c.Leaf, c.Leaf, c.Leaf.PublicKey, c.PrivateKey)
			must(err)
			c.Certificate[0] = der
			certtest.Write(t, file, c)
		},
	} {
		file := certtest.Write(t, t.TempDir()+"/pem", certtest.Issue(t, nil, "old", 90))
		paths := Paths{Cert: file, Key: file}
		running, err := Open(paths)
		must(err)
		spoil(file)
		if _, err := running.refresh(); err == nil || !strings.Contains(err.Error(), want) || running.Expiry().Subject != "old" {
			t.Errorf("%s: serves %q, %v", want, running.Expiry().Subject, err)
		}
		if started, err := Open(paths); err != nil || started.err() == nil {
			t.Errorf("%s: a start must succeed (%v) and report it (%v)", want, err, started.err())
		}
	}
}
