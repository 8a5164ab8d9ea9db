// Package imaptest connects an imapclient.Conn to a scripted server, for tests.
package imaptest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// Connect returns a connection that has logged in to a server on loopback, which then plays script. Steps alternate:
// the server expects exactly the bytes of the first, sends the second, and so on. "TAG" stands for the tag of the latest
// command. After the last step the server expects the connection to be closed.
func Connect(t testing.TB, script ...string) *imapclient.Conn {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var server sync.WaitGroup
	t.Cleanup(func() { ln.Close(); server.Wait() })
	server.Go(func() {
		conn, err := ln.Accept()
		if err != nil {
			return // Connect reports why
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(time.Minute))
		login := []string{
			"", "* OK [CAPABILITY IMAP4rev1 SASL-IR AUTH=PLAIN] ready\r\n",
			"TAG AUTHENTICATE PLAIN AGFkbWluAHNlY3JldA==\r\n", "TAG OK [CAPABILITY IMAP4rev1 LITERAL+] welcome\r\n",
		}
		if err := play(conn, append(login, script...)); err != nil {
			t.Error(err)
		}
	})
	set := backend.New(backend.Config{Default: backend.Settings{TLS: backend.NoTLS, Authname: "admin", Password: "secret"}})
	c, err := imapclient.Dialer{Backends: set}.Connect(t.Context(), mbox.Server(ln.Addr().String()), "", "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Net.Close() })
	return c
}

func play(conn net.Conn, script []string) (err error) {
	in, tag := bufio.NewReader(conn), ""
	for i, step := range script {
		if i%2 == 1 {
			if _, err := io.WriteString(conn, strings.ReplaceAll(step, "TAG ", tag)); err != nil {
				return err
			}
			continue
		}
		want, tagged := strings.CutPrefix(step, "TAG ")
		if tagged {
			if tag, err = in.ReadString(' '); err != nil {
				return fmt.Errorf("waiting for %.80q: %w", want, err)
			}
		}
		got := make([]byte, len(want))
		if _, err := io.ReadFull(in, got); err != nil || string(got) != want {
			return errors.Join(fmt.Errorf("the server received %.80q, want %.80q", got, want), err)
		}
	}
	if extra, _ := io.ReadAll(in); len(extra) > 0 {
		return fmt.Errorf("the server received %.80q after the script", extra)
	}
	return nil
}
