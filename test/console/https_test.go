package console

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"murder/internal/auth"
	"murder/internal/tlsconf"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

func TestPasswordLoginAtCoordinatorOverHTTPS(t *testing.T) {
	t.Parallel()
	n, err := loopback.Claim()
	check(t, err)
	t.Cleanup(func() { n.Release() })
	c := harness.Start(t, harness.Options{Net: n, Coordinators: 1, Args: []string{"--demo-backends", "0"}})
	dir := t.TempDir()
	cert, key, users := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"), filepath.Join(dir, "users")
	check(t, tlsconf.WriteSelfSigned(cert, key, "mail.example.org"))
	check(t, os.WriteFile(users, []byte("root:{PLAIN}old:@admin\ndesk:{PLAIN}old:helpdesk\njane:{PLAIN}old\n"), 0o600))
	port := reservePort(t)
	// Of all host names only "localhost" gets plain HTTP. This spelling gets HTTPS, and keeps the test on loopback.
	check(t, c.Join(t.Context(), "c2", "coordinator", n.Host(2), fmt.Sprintf(`[mupdate]
listen = []
[tls]
cert_file = %q
key_file = %q
[users]
file = %q
[console]
listen = ["LOCALHOST:%s"]
hostnames = ["mail.example.org"]
readers = ["group:helpdesk"]
actions = true
`, cert, key, users, port)))
	if complaint := lacks(link(t, c, "c2"), "https://mail.example.org:"+port+"/login?token="); complaint != "" {
		t.Error(complaint)
	}

	roots, err := tlsconf.LoadCAs(cert)
	check(t, err)
	as := func(user, password string) *visitor {
		v := &visitor{t: t, base: "https://127.0.0.1:" + port, tls: &tls.Config{RootCAs: roots, ServerName: "mail.example.org", MinVersion: tls.VersionTLS12}}
		v.do("/login", url.Values{"user": {user}, "password": {password}}, "mail.example.org")
		return v
	}
	// An administrator gets "not found" for this unknown action.
	act := func(v *visitor, want int) string {
		if code, page := v.do("/node", url.Values{"do": {"nothing"}}, "mail.example.org"); code != want {
			return fmt.Sprintf("status %d, want %d: %s", code, want, page)
		}
		return ""
	}
	root, desk := as("root", "old"), as("desk", "old")
	for v, want := range map[*visitor]int{root: http.StatusNotFound, desk: http.StatusForbidden, as("jane", "old"): http.StatusUnauthorized} {
		if complaint := act(v, want); complaint != "" {
			t.Error(complaint)
		}
	}

	check(t, auth.SetPassword(users, func(name string) (string, error) { return name, nil }, "root", "{PLAIN}newer"))
	eventually(t, func() string { return act(root, http.StatusUnauthorized) })
	if complaint := act(as("root", "newer"), http.StatusNotFound) + act(desk, http.StatusForbidden); complaint != "" {
		t.Error(complaint)
	}
	desk.await("/", "c1", "c2")
}

// reservePort returns a port of 127.0.0.1 that a node can listen on. An open connection keeps the system from assigning
// it to another process.
func reservePort(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	client, err := net.Dial("tcp", ln.Addr().String())
	check(t, err)
	server, err := ln.Accept()
	check(t, err)
	t.Cleanup(func() { check(t, errors.Join(client.Close(), server.Close())) })
	check(t, ln.Close())
	_, port, err := net.SplitHostPort(ln.Addr().String())
	check(t, err)
	return port
}
