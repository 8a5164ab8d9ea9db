package tlsconf

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Samba generates CA certificates with negative serial numbers, which crypto/x509 rejects.
func TestLoadCAsReportsTheParserError(t *testing.T) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	ca := &x509.Certificate{SerialNumber: big.NewInt(0x11223344)}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, public, private)
	if err != nil {
		t.Fatal(err)
	}
	negative := bytes.Replace(der, []byte("\x11\x22\x33\x44"), []byte("\x91\x22\x33\x44"), 1)
	for want, content := range map[string][]byte{
		"negative serial number": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: negative}),
		"want PEM":               der,
	} {
		file := filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadCAs(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
