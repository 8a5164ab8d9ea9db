package process

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/imapline"
)

// Source addresses on loopback.
const userHost, idleHost = "127.0.0.1", "127.0.0.2"

type lineClient struct {
	net.Conn
	in *bufio.Reader
}

func dialFrom(t *testing.T, host, addr string) lineClient {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(host)}}
	conn, err := dialer.Dial("tcp", addr)
	succeed(t, err)
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(20 * time.Second)) // less than the mail protocols' timeouts for a login
	return lineClient{conn, bufio.NewReader(conn)}
}

// exchange is a request, and a part of the expected response.
type exchange struct{ send, want string }

func (c lineClient) do(t *testing.T, x exchange) {
	t.Helper()
	io.WriteString(c, x.send)
	for got := ""; !strings.Contains(got, x.want); {
		b, err := c.in.ReadByte()
		if err != nil {
			t.Fatalf("want %q, got %q: %v", x.want, got, err)
		}
		got += string(rune(b))
	}
}

// fillWithIdle opens n connections, and waits until the server shows that it is full by closing one.
func fillWithIdle(t *testing.T, addr string, n int) {
	t.Helper()
	ended := make(chan error, n)
	for range n {
		conn := dialFrom(t, idleHost, addr)
		go func() {
			_, err := io.Copy(io.Discard, conn)
			ended <- err
		}()
	}
	if err := <-ended; errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the server has no limit")
	}
}

func TestIdleConnectionsKeepNobodyOut(t *testing.T) {
	t.Parallel()
	args := []string{"--demo-backends", "1", "--set", `f1/lmtp.trusted_networks=["127.0.0.3"]`}
	for _, protocol := range []string{"imap", "pop3", "sieve", "lmtp", "mupdate", "socketmap"} {
		args = append(args, "--set", "f1/"+protocol+".max_connections=20")
	}
	c := harness.Start(t, harness.Options{Coordinators: 1, Args: args})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	succeed(t, c.AwaitBackends(ctx))
	root, err := imapline.Login(c.Addr("f1", "imap"), "cyrus", "labpass")
	succeed(t, err)
	defer root.Close()
	_, err = root.OK("CREATE user.u1")
	succeed(t, err)

	plain := base64.StdEncoding.EncodeToString([]byte("\x00cyrus\x00labpass"))
	imap, noop := exchange{"a LOGIN u1 labpass\r\n", "a OK"}, exchange{"b NOOP\r\n", "b OK"}
	for _, p := range []struct {
		idleAt, service string
		idle            int
		login, later    exchange // later continues a session from before the idle connections
	}{
		{"imap", "imap", 25, imap, noop},
		{"imaps", "imap", 25, imap, exchange{}},
		// The demo backend has neither of these two, so there is no login.
		{"pop3", "pop3", 25, exchange{"", "+OK"}, exchange{}},
		{"sieve", "sieve", 25, exchange{"", "\r\nOK"}, exchange{}},
		{"lmtp", "lmtp", 25, exchange{"LHLO x\r\nAUTH PLAIN " + plain + "\r\nMAIL FROM:<>\r\nRCPT TO:<u1>\r\nDATA\r\n", "354 "},
			exchange{"Subject: test\r\n\r\ntext\r\n.\r\n", "250 "}},
		{"mupdate", "mupdate", 25, exchange{"a AUTHENTICATE \"PLAIN\" \"" + plain + "\"\r\n", "a OK"}, noop},
		{"socketmap", "socketmap", 25, exchange{"10:mailbox u1,", ":OK "}, exchange{}},
		{"http", "http", 520, exchange{"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n", "200 OK"}, exchange{}},
		{"console", "console", 260, exchange{"GET /login HTTP/1.1\r\nHost: localhost\r\n\r\n", "200 OK"}, exchange{}},
	} {
		t.Run(p.idleAt, func(t *testing.T) {
			// Without its login, this one would be evicted first.
			var session lineClient
			if p.later.send != "" {
				session = dialFrom(t, idleHost, c.Addr("f1", p.service))
				session.do(t, p.login)
			}

			fillWithIdle(t, c.Addr("f1", p.idleAt), p.idle)
			dialFrom(t, userHost, c.Addr("f1", p.service)).do(t, p.login)
			if p.later.send != "" {
				session.do(t, p.later)
			}
		})
	}
	if !strings.Contains(c.Logs(1000), "closing connections without a login") {
		t.Error("the log does not report the evictions")
	}
}

func TestIdleConnectionsYieldTheirFiles(t *testing.T) {
	t.Parallel()
	_, c := smallSite(t)
	restartWithFewFiles(t, c)

	fillWithIdle(t, c.Addr("f1", "pop3"), 260)
	for range 30 {
		dialFrom(t, userHost, c.Addr("f1", "imap")).do(t, exchange{"a LOGIN u1 labpass\r\nb SELECT INBOX\r\n", "b OK"})
	}
	deliverToU1(t, c)
}

func restartWithFewFiles(t *testing.T, c *harness.Cluster) {
	succeed(t, c.Stop("f1"))
	c.Spawn = func(_ string, cmd *exec.Cmd) error {
		cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", `ulimit -n 256 && exec "$@"`, "sh"}, cmd.Args...)
		return cmd.Start()
	}
	succeed(t, c.Start("f1"))
}
