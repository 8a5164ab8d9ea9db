package process

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"murder/internal/tlsconf/certtest"
	"murder/test/kit/harness"
)

// No client connects, so the nodes must find each expiry and each renewal themselves.
func TestCertificateExpiry(t *testing.T) {
	t.Parallel()
	root, dir := certtest.Issue(t, nil, "root", 900), t.TempDir()
	served := certtest.Write(t, dir+"/served", certtest.Issue(t, certtest.Issue(t, root, "middle", -1), "mail", 90))
	var backend atomic.Pointer[tls.Certificate]
	backend.Store(certtest.Issue(t, root, "be1", 2))
	c := harness.Start(t, harness.Options{Coordinators: 1, Moves: true, Args: []string{"--demo-backends", "1",
		"--set", "backends.default.verify=ca", "--set", "backends.default.ca_file=" + certtest.Write(t, dir+"/ca", certtest.Issue(t, nil, "unused", -1), root),
		"--set", "f1/tls.cert_file=" + served, "--set", "f1/tls.key_file=" + served}})
	d := desk{t, c, "c1"}
	until := func(get func() string, text string, present bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		await(t, ctx, fmt.Sprintf("%q present: %v", text, present), func() error {
			if got := get(); got == "" || strings.Contains(got, text) != present {
				return fmt.Errorf("got %s", got)
			}
			return nil
		})
	}
	doctor := func() string {
		out, _ := c.Murderctl(t.Context(), "c1", "doctor") // it fails if there are findings
		return strings.Join(strings.Fields(string(out)), " ")
	}
	metrics := func(id string) func() string {
		return func() string {
			if all, err := c.Metrics(t.Context(), id); err == nil {
				return fmt.Sprint(all)
			}
			return ""
		}
	}

	port := fmt.Sprint(certtest.Serve(t, backend.Load))
	d.run("backend", "add", "extra", "--host", "127.0.0.1", "--tls", "implicit", "--imap", port, "--lmtp", port, "--pop3", port, "--sieve", port)
	until(doctor, `"middle" expired`, true)
	until(doctor, `"be1" expires in 2 days`, true)
	until(doctor, "unused", false)
	until(metrics("c1"), `name="extra",use="backend"`, true)
	for _, use := range []string{"tls.cert_file", "node", "cluster_ca"} {
		until(metrics("f1"), `use="`+use, true)
	}

	if err := os.Remove(served); err != nil {
		t.Fatal(err)
	}
	backend.Store(certtest.Issue(t, root, "be1", 90))
	d.run("backend", "status", "--ping")
	until(doctor, `"be1" expires`, false)
	d.run("backend", "remove", "extra", "--yes")
	until(metrics("c1"), `use="backend"`, false)
	until(doctor, "files on disk are invalid", true)
	certtest.Write(t, served, certtest.Issue(t, root, "mail", 90))
	until(doctor, served, false)

	text, err := os.ReadFile(c.Env("F1_CONFIG"))
	if err != nil {
		t.Fatal(err)
	}
	moved := certtest.Write(t, dir+"/moved", certtest.Issue(t, root, "moved", 90))
	if err := os.WriteFile(c.Env("F1_CONFIG"), []byte(strings.ReplaceAll(string(text), served, moved)), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Signal("f1", syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	until(func() string {
		conn, err := tls.Dial("tcp", c.Addr("f1", "imaps"), &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			return err.Error()
		}
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].Subject.String()
	}, "CN=moved", true)
	until(metrics("f1"), served, false)
}
