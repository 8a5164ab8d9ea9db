package process

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"murder/internal/tlsconf/certtest"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mupdateline"
	"murder/test/kit/safety"
)

func TestServerThatOnlyALearnerNames(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var connections atomic.Int32
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			connections.Add(1)
			conn.Close()
		}
	}()
	name, args := ln.Addr().String(), []string{"--demo-backends", "0"}
	for _, service := range []string{"lmtp", "pop3", "sieve", "nntp", "http"} {
		args = append(args, "--set", fmt.Sprintf("backends.default.%s=%d", service, ln.Addr().(*net.TCPAddr).Port))
	}
	s := registrySite{harness.Start(t, harness.Options{Coordinators: 1, Args: args}), t}

	writer, err := mupdateline.Login(s.Addr("f1", "mupdate"), "murder", "labpass")
	s.must(err)
	defer writer.Close()
	_, err = writer.Do("ACTIVATE", "user.u1", name+"!default", "u1\tlrswipkxtecdan\t")
	s.must(err)

	mta, err := lmtpline.Dial(s.Addr("f1", "lmtp"))
	s.must(err)
	defer mta.Close()
	if replies, err := mta.Deliver("Subject: a\r\n\r\nb\r\n", "u1"); err != nil || replies[0].Code/100 != 4 {
		t.Errorf("the mail is not deferred: %v, %v", replies, err)
	}
	user, err := imapline.Login(s.Addr("f1", "imap"), "u1", "labpass")
	if err == nil {
		defer user.Close()
		_, err = user.OK("SELECT INBOX")
	}
	if !strings.Contains(fmt.Sprint(err), "UNAVAILABLE") {
		t.Errorf("IMAP: %v", err)
	}
	for command, want := range map[string]string{
		"doctor":                 "do not register it",
		"user status u1":         "unknown server",
		"backend check":          "unknown server",
		"backend resync --all":   "skipping the unknown server",
		"backend cordon " + name: "would register it",
	} {
		out, err := s.Murderctl(t.Context(), "c1", strings.Fields(command)...)
		said := fmt.Sprint(string(out), err)
		t.Log(said)
		if !strings.Contains(said, want) {
			t.Errorf("%s does not say %q", command, want)
		}
	}
	s.AwaitOutput(t, "c1", "backend list", name+" is an unknown server")
	if n := connections.Load(); n > 0 {
		t.Fatalf("%s: %d connections to an unknown server", safety.Violation, n)
	}

	s.ctl("backend", "add", name)
	s.await("the frontend connects", func() bool { return connections.Load() > 0 })
}

func TestConfigCheckPrintsFixesForRefusedBackends(t *testing.T) {
	t.Parallel()
	public, dir := certtest.Issue(t, nil, "public", 90), t.TempDir()
	env := []string{"SSL_CERT_FILE=" + certtest.Write(t, dir+"/ca.pem", public)}
	s := registrySite{harness.Start(t, harness.Options{Coordinators: 1, Env: env,
		Args: []string{"--demo-backends", "0", "--set", "backends.default.verify=ca"}}), t}
	for name, subject := range map[string]string{"good": "good", "renewed": "renewed", "misnamed": "*.mail.test"} {
		cert := certtest.Issue(t, public, subject, 90)
		port := strconv.Itoa(certtest.Serve(t, func() *tls.Certificate { return cert }))
		s.ctl("backend", "add", name, "--host", "localhost", "--tls", "implicit",
			"--imap", port, "--lmtp", port, "--pop3", port, "--sieve", port, "--nntp", port, "--http", port)
	}
	before := certtest.Write(t, dir+"/old.pem", certtest.Issue(t, public, "renewed", 30))
	s.ctl("backend", "set", "renewed", "--certificate", before, "--yes")

	bin, err := harness.Binaries()
	s.must(err)
	check := func() (string, error) {
		cmd := exec.Command(filepath.Join(bin, "murderd"), "config", "check", "--ask", "--config", s.Env("F1_CONFIG"))
		cmd.Env = append(os.Environ(), env...)
		out, err := cmd.CombinedOutput()
		t.Log(string(out))
		return string(out), err
	}
	command := regexp.MustCompile(`backend set .*`)

	out, err := check()
	if err == nil || !strings.Contains(out, "certificates of misnamed, renewed:") {
		t.Fatalf("the refused backends are not named: %v", err)
	}
	s.reload("f1", regexp.MustCompile(`\n *\[backends.*\n.*\n`).FindString(out))
	s.ctl(strings.Fields(command.FindString(out))...)

	if out, err = check(); err != nil || !strings.Contains(out, "not a renewed one") {
		t.Fatalf("no warning of the next renewal: %v", err)
	}
	if strings.Contains(out, ": good (") {
		t.Error("the last line hides the warning")
	}
	s.ctl(strings.Fields(command.FindString(out))...)
	if out, err = check(); err != nil || regexp.MustCompile(`(?m)^backend `).MatchString(out) {
		t.Errorf("the fixes do not work: %v", err)
	}

	s.reload("f1", "\n[backends.servers.good]\nweight = 2\n")
	plan, err := s.Murderctl(t.Context(), "c1", "backend", "rename", "good", "renamed")
	if !strings.Contains(fmt.Sprint(string(plan), err), "only for good is refused") {
		t.Errorf("the rename does not warn: %s, %v", plan, err)
	}
	s.ctl("backend", "rename", "good", "renamed", "--yes")
	if out, _ = check(); !strings.Contains(out, `[backends.servers."good"]`) {
		t.Error("the fix hides the entry that the renamed backend uses")
	}
}
