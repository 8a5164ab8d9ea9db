package daemon

import (
	"crypto/x509"
	"os"
	"os/exec"
	"testing"
)

// The image has no file of authorities, and backends with a certificate of a public one are verified all the same.
func TestPublicAuthorities(t *testing.T) {
	const alone = "MURDER_TEST_ALONE"
	if os.Getenv(alone) == "" {
		cmd := exec.Command(os.Args[0], "-test.run=^TestPublicAuthorities$") // they are read once in a process
		cmd.Env = append(os.Environ(), alone+"=1", "SSL_CERT_FILE=/nowhere", "SSL_CERT_DIR=/nowhere")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	pool, err := x509.SystemCertPool()
	if err != nil || pool.Equal(x509.NewCertPool()) {
		t.Errorf("nobody is trusted: %v", err)
	}
}
