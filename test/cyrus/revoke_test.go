//go:build cyrus

package cyrus

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/internal/config"
	"murder/test/kit/loopback"
)

func TestRevocationClosesEveryProtocol(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	n, err := loopback.Claim()
	must(err)
	t.Cleanup(func() { n.Release() })
	h := helpDesk{nntp: n.Host(21) + ":1119"}
	h.murder = newDocumented(t, 1, "--set", "users.admins=u1", "--set", "users.proxies=u4", "--set", "f1/users.master_separator=*", "--set", "f1/nntp.listen="+h.nntp)
	root := signOn(t, h.Node("be1"), h.Admin())
	for _, user := range []string{"u1", "u2", "u3"} {
		ok(t, root, "CREATE user.%s", user)
	}
	administrator, proxied, ordinary := h.openSessions(t, "u1"), h.openSessions(t, "u2*u4"), h.openSessions(t, "u3")

	cfg, err := config.Load(h.cluster.Env("F1_CONFIG"))
	must(err)
	cfg.Users.Admins, cfg.Users.Proxies = nil, nil
	var text bytes.Buffer
	must(cfg.Dump(&text, true, true))
	must(os.WriteFile(h.cluster.Env("F1_CONFIG"), text.Bytes(), 0o600))
	must(h.cluster.Signal("f1", syscall.SIGHUP))
	awaitClosed(t, administrator)
	awaitClosed(t, proxied)
	h.expect(t, "f1", true, "session list --user u3", "pop3", "sieve", "nntp", "http")

	h.expect(t, "c1", true, "node remove f1 --yes")
	awaitClosed(t, ordinary)
	h.down = true // the final comparison needs f1
}

// openSessions logs in at f1 with every protocol for users except IMAP.
func (h helpDesk) openSessions(t *testing.T, login string) map[string]lineClient {
	t.Helper()
	b64 := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	user, _, _ := strings.Cut(login, "*")
	plain := b64("\x00" + login + "\x00" + h.Password())
	dav, err := net.Dial("tcp", h.cluster.Env("F1_DAV"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dav.Close() })
	sessions := map[string]lineClient{
		"pop3": dialLines(t, h.cluster.Addr("f1", "pop3"), "+OK"), "sieve": dialLines(t, h.cluster.Addr("f1", "sieve"), "OK"),
		"nntp": dialLines(t, h.nntp, "20"), "http": {dav, bufio.NewReader(dav)},
	}

	request := fmt.Sprintf("GET /dav/calendars/user/%s/ HTTP/1.1\r\nHost: mail\r\nAuthorization: Basic %s\r\n", user, b64(login+":"+h.Password()))
	for want, got := range map[string]string{
		"+OK":         sessions["pop3"].ask("AUTH PLAIN "+plain, "+OK", "-ERR"),
		"OK":          sessions["sieve"].ask(`AUTHENTICATE "PLAIN" "`+plain+`"`, "OK", "NO", "BYE"),
		"281":         sessions["nntp"].ask("AUTHINFO USER "+login+"\r\nAUTHINFO PASS "+h.Password(), "2", "4", "5"),
		"HTTP/1.1 50": sessions["http"].ask(request, "HTTP/"), // the backend has no httpd
	} {
		if !strings.HasPrefix(got, want) {
			t.Fatalf("%s: got %q, want %q", login, got, want)
		}
	}
	return sessions
}

func awaitClosed(t *testing.T, sessions map[string]lineClient) {
	t.Helper()
	for protocol, c := range sessions {
		c.SetDeadline(time.Now().Add(20 * time.Second))
		if _, err := io.Copy(io.Discard, c.lines); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the %s session is still open", protocol)
		}
	}
}
