package listen

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHTTPHandshakeFailuresAreRateLimited(t *testing.T) {
	var out strings.Builder
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("broken page") }))
	LogHTTPErrors(server.Config, slog.New(slog.NewTextHandler(&out, nil)))
	closed, hook := make(chan struct{}), server.Config.ConnState
	server.Config.ConnState = func(conn net.Conn, state http.ConnState) {
		hook(conn, state)
		if state == http.StateClosed {
			closed <- struct{}{}
		}
	}
	server.StartTLS()
	defer server.Close()

	visit := func(client func(net.Conn)) {
		conn, err := net.Dial("tcp", server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		client(conn)
		conn.Close()
		<-closed
	}

	visit(func(net.Conn) {})
	if out.Len() > 0 {
		t.Errorf("a health check logged %s", &out)
	}

	visit(func(conn net.Conn) {
		secured := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
		secured.Write([]byte("GET / HTTP/1.0\r\n\r\n"))
		secured.Read(make([]byte, 1))
	})
	if got := out.String(); !strings.Contains(got, "broken page") || strings.Contains(got, "TLS handshake") {
		t.Errorf("a failed request logged %s", got)
	}

	out.Reset()
	for range 2 * loggedPerAddress {
		visit(func(conn net.Conn) {
			tls.Client(conn, &tls.Config{ServerName: "mail.test", MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS10}).Handshake()
		})
	}
	for _, want := range []string{"\n", "peer=127.0.0.1:", "unsupported versions"} {
		if strings.Count(out.String(), want) != loggedPerAddress {
			t.Errorf("want %q %d times in %s", want, loggedPerAddress, &out)
		}
	}
}
