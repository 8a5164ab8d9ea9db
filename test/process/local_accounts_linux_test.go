package process

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/safety"
)

// exchangeAs sends a request from a socket that belongs to an account, and reads until the response has end, or the server closes.
func exchangeAs(t *testing.T, uid int, addr, request, end string) string {
	t.Helper()
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		controlErr := raw.Control(func(fd uintptr) { err = syscall.Fchown(int(fd), uid, -1) })
		return errors.Join(controlErr, err)
	}}
	conn, err := dialer.Dial("tcp", addr)
	succeed(t, err)
	defer conn.Close()
	succeed(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, _ = io.WriteString(conn, request) // the server may have closed the connection

	var response []byte
	for buf := make([]byte, 4096); err == nil && !strings.Contains(string(response), end); {
		var n int
		n, err = conn.Read(buf)
		response = append(response, buf[:n]...)
	}
	return string(response)
}

func TestUntrustedLocalAccount(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to act as another account")
	}
	const stranger, untilClosed = 54321, "\x00"
	c := harness.Start(t, harness.Options{Coordinators: 1, Args: setFlags(`f1/pop3.proxies=["127.0.0.0/8"]`)})
	administrator, err := imapline.Login(c.Addr("f1", "imap"), "cyrus", "labpass")
	succeed(t, err)
	defer administrator.Close()
	for _, name := range []string{"user.u1", "user.u1.secret"} {
		_, err := administrator.OK("CREATE %s", name)
		succeed(t, err)
	}

	get := func(path string) string { return "GET " + path + " HTTP/1.0\r\n\r\n" }
	lookup := func(query string) string { return fmt.Sprintf("%d:%s,", len(query), query) }
	cases := []struct{ service, request, end, trusted, untrusted string }{
		{"http", get("/v1/list"), untilClosed, "user.u1.secret", "403 Forbidden"},
		{"http", get("/v1/status"), untilClosed, "200 OK", "403 Forbidden"},
		{"http", get("/v1/health"), untilClosed, `"state"`, `"state"`},
		{"http", get("/metrics"), untilClosed, "200 OK", "200 OK"},
		{"http", get("/v1/recipients/u1"), untilClosed, "200 OK", "200 OK"},
		{"socketmap", lookup("mailbox u1+secret"), ",", "OK u1", "OK u1"},
		{"socketmap", lookup("mailbox-strict u1+secret"), ",", "OK u1", "TEMP "},
		{"lmtp", "LHLO x\r\nMAIL FROM:<> AUTH=u2\r\nQUIT\r\n", untilClosed, "250 2.1.0", "451 4.7.0"},
		{"lmtp", "LHLO x\r\nMAIL FROM:<>\r\nRCPT TO:<u1> IGNOREQUOTA\r\nQUIT\r\n", untilClosed, "250 2.1.5", "451 4.7.0"},
		{"lmtp", "LHLO x\r\nMAIL FROM:<> AUTH=<>\r\nRCPT TO:<u1>\r\nQUIT\r\n", untilClosed, "250 2.1.5", "250 2.1.5"},
		{"pop3", "PROXY TCP4 192.0.2.7 192.0.2.1 1234 110\r\n", "\n", "+OK", ""},
	}
	check := func(uid int, trusted bool) {
		t.Helper()
		for _, k := range cases {
			got, want := exchangeAs(t, uid, c.Addr("f1", k.service), k.request, k.end), k.untrusted
			if trusted {
				want = k.trusted
			}
			if !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("%sUID %d, %q: got %q, want %q", safety.If(!trusted), uid, k.request, got, want)
			}
		}
	}
	check(0, true)
	check(stranger, false)
	c.AwaitOutput(t, "c1", "doctor", `add "54321" to node.trusted_accounts`, "account 54321 was refused the map and", "IGNOREQUOTA", "mailbox-strict", "load balancer")

	file := c.Env("F1_CONFIG")
	text, err := os.ReadFile(file)
	succeed(t, err)
	succeed(t, os.WriteFile(file, []byte(strings.Replace(string(text), "[node]\n", "[node]\ntrusted_accounts = [\"54321\"]\n", 1)), 0o600))
	succeed(t, c.Signal("f1", syscall.SIGHUP))
	await(t, t.Context(), "the reload", func() error {
		if out, _ := c.Murderctl(t.Context(), "f1", "doctor"); strings.Contains(string(out), "54321") { // it exits with 1 for any problem
			return errors.New(string(out))
		}
		return nil
	})
	check(stranger, true)
}
