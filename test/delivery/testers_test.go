//go:build cyrus

package delivery

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
)

// Cyrus's own test programs log in to every protocol with every mechanism, in clear and with STARTTLS.
func TestCyrusTesters(t *testing.T) {
	t.Parallel()
	w := newWorld(t, options{})
	for _, c := range []struct{ program, protocol, user string }{
		{"sivtest", "sieve", "alice"}, {"pop3test", "pop3", "alice"}, {"imtest", "imap", "alice"},
		{"lmtptest", "lmtp", w.rig.Admin()}, {"mupdatetest", "mupdate", w.rig.Admin()},
	} {
		program := tester(t, c.program)
		host, port := hostPort(t, w.cluster.Addr("f1", c.protocol))
		for _, mech := range []string{"PLAIN", "LOGIN", "SCRAM-SHA-1", "SCRAM-SHA-256"} {
			for _, tls := range []bool{false, true} {
				args := []string{"10", program, "-p", port, "-a", c.user, "-u", c.user, "-w", password, "-m", mech}
				if tls {
					args = append(args, "-t", "")
				}
				out, _ := run(t, "", "timeout", append(args, host)...)
				if !strings.Contains(out, "\nAuthenticated.") {
					t.Errorf("%s with %s, TLS %v:\n%s", c.program, mech, tls, out)
				}
			}
		}
	}
}

// tester finds a program that Debian keeps beside Cyrus's own.
func tester(t *testing.T, name string) string {
	t.Helper()
	for _, path := range []string{name, filepath.Join("/usr/lib/cyrus/bin", name)} {
		if found, err := exec.LookPath(path); err == nil {
			return found
		}
	}
	cyrus.Require(t, name)
	return ""
}
