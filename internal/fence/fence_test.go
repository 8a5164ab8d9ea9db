package fence

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func startHelper(t *testing.T, configured []string) (socket string) {
	socket = filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			if err := Serve(t.Context(), conn, conn, configured); err != nil && !errors.Is(err, syscall.EPIPE) {
				t.Error(err)
			}
			conn.Close()
		}
	}()
	return socket
}

func TestRun(t *testing.T) {
	configured := []string{"/bin/sh", "-c", `test "$0" = be1 || { echo "no switch for $0"; exit 3; }`}
	socket := startHelper(t, configured)
	for _, c := range []struct {
		name, socket, server string
		argv                 []string
		byHelper             bool
		failure              string
	}{
		{"by the helper", socket, "be1", configured, true, ""},
		{"its failure", socket, "be2", configured, true, "no switch for be2"},
		{"an option for a name", socket, "--all", configured, true, "not a host name"},
		{"another program", socket, "be1", []string{"/bin/true"}, false, ""},
		{"no helper", "", "be2", configured, false, "exit status 3"},
	} {
		byHelper, err := Run(t.Context(), c.socket, c.argv, c.server)
		if byHelper != c.byHelper || (err == nil) != (c.failure == "") || err != nil && !strings.Contains(err.Error(), c.failure) {
			t.Errorf("%s: by the helper: %v, %v", c.name, byHelper, err)
		}
	}
}

func TestCancelKillsChildren(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	script := []string{"/bin/sh", "-c", `(sleep 30; echo off) >"$0"; true`, fifo}

	for _, socket := range []string{"", startHelper(t, script)} {
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() {
			_, err := Run(ctx, socket, script, "be1")
			result <- err
		}()

		child, err := os.Open(fifo) // returns once the child runs
		cancel()
		if err != nil {
			t.Fatal(err)
		}

		output, err := io.ReadAll(child)
		child.Close()
		if err != nil || len(output) > 0 {
			t.Errorf("socket %q: the child wrote %q, %v", socket, output, err)
		}
		if err := <-result; !errors.Is(err, context.Canceled) {
			t.Errorf("socket %q: %v", socket, err)
		}
	}
}
