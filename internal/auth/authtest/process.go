// Package authtest runs the real servers that know users, for tests: each in a directory of its own, on
// loopback, until the test ends. Without a server's package from Debian the test is skipped and says so; with
// MURDER_REQUIRE_CYRUS=1 it fails.
package authtest

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Need returns the path of a program, or skips the test.
func Need(t testing.TB, debian string, program string, places ...string) string {
	t.Helper()
	for _, place := range places {
		if found, _ := filepath.Glob(filepath.Join(place, program)); len(found) > 0 {
			return found[len(found)-1]
		}
	}
	path, err := exec.LookPath(program)
	if err == nil {
		return path
	}
	if os.Getenv("MURDER_REQUIRE_CYRUS") != "" {
		t.Fatalf("%s is missing: make test-deps", debian)
	}
	t.Skipf("needs Debian's package %s: make test-deps", debian)
	return ""
}

// FreePort returns a port of loopback that nobody uses now.
func FreePort(t testing.TB) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	// A connection in TIME_WAIT keeps the kernel from assigning the port to another test. SO_REUSEADDR lets the server bind it.
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	server.Close()

	_, port, _ := net.SplitHostPort(ln.Addr().String())
	return port
}

// Process is a server that has been started.
type Process struct {
	t    testing.TB
	cmd  *exec.Cmd
	done chan struct{}
	log  *buffer
}

// Run starts a program and waits until it answers on an address. It is killed when the test ends.
func Run(t testing.TB, network, addr string, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{t: t, cmd: cmd, done: make(chan struct{}), log: &buffer{}}
	cmd.Stdout, cmd.Stderr = p.log, p.log
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	dieWithParent(cmd.SysProcAttr)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.done)
		if err := cmd.Wait(); err != nil {
			fmt.Fprintln(p.log, err)
		}
	}()
	t.Cleanup(p.Kill)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for tick := time.NewTicker(20 * time.Millisecond); ; {
		conn, err := net.Dial(network, addr)
		if err == nil {
			conn.Close()
			tick.Stop()
			return p
		}
		select {
		case <-tick.C:
		case <-p.done:
			t.Fatalf("%s ended: %s", cmd.Path, p.log)
		case <-ctx.Done():
			t.Fatalf("%s does not answer: %v: %s", cmd.Path, err, p.log)
		}
	}
}

// Await tries until ok, at most for half a minute.
func Await(t testing.TB, what string, ok func() bool) {
	t.Helper()
	tick, end := time.NewTicker(20*time.Millisecond), time.After(30*time.Second)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("waited for %s in vain", what)
		}
	}
}

// Kill ends the server at once.
func (p *Process) Kill() { p.Stop(syscall.SIGKILL) }

func (p *Process) signal(sig syscall.Signal) {
	if err := p.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Error(err)
	}
}

// Stop ends the server as an operator does.
func (p *Process) Stop(sig syscall.Signal) {
	p.signal(sig)
	<-p.done
}

// Freeze makes the server hang, and Thaw lets it go on.
func (p *Process) Freeze() {
	p.signal(syscall.SIGSTOP)
	Await(p.t, "the server to hang", func() bool { return stopped(p.cmd.Process.Pid) })
}

// Thaw undoes Freeze.
func (p *Process) Thaw() { p.signal(syscall.SIGCONT) }

// PID is the number of the process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Log returns what the server has written.
func (p *Process) Log() string { return p.log.String() }

type buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// Papers are the files of a certificate for 127.0.0.1 and localhost, and of the authority that signed it.
type Papers struct{ CA, Cert, Key string }

// NewPapers writes a new authority and its certificate into dir.
func NewPapers(t testing.TB, dir string) Papers {
	t.Helper()
	p := Papers{filepath.Join(dir, "ca.pem"), filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	ca := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test authority"}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	leaf := &x509.Certificate{SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "localhost"}, NotBefore: ca.NotBefore, NotAfter: ca.NotAfter,
		DNSNames: []string{"localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range []struct {
		name, kind string
		template   *x509.Certificate
		der        []byte
	}{{p.CA, "CERTIFICATE", ca, nil}, {p.Cert, "CERTIFICATE", leaf, nil}, {p.Key, "PRIVATE KEY", nil, private}} {
		if f.template != nil {
			if f.der, err = x509.CreateCertificate(rand.Reader, f.template, ca, &key.PublicKey, key); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(f.name, pem.EncodeToMemory(&pem.Block{Type: f.kind, Bytes: f.der}), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return p
}
