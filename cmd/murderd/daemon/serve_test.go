package daemon

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"murder/internal/config"
)

// The secret is the same on every release, whatever octets it is made of.
func TestBootstrapSecretOfAnyOctets(t *testing.T) {
	secret := []byte("\x00\xff\r\r\n\xef\xbb\xbf0123456789")
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, append(secret, "\r\n"...), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := bootstrapOf(&config.Cluster{BootstrapExpect: 3, BootstrapSecret: path})
	if err != nil || !bytes.Equal(got.Secret, secret) {
		t.Errorf("%q %v", got.Secret, err)
	}
}
