package sql

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/tlsconf"
	"murder/internal/tlsconf/certtest"
)

func TestGreetShowsTheCertificate(t *testing.T) {
	cert := certtest.Issue(t, nil, "localhost", 2)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		if c, err := l.Accept(); err == nil { // PostgreSQL's SSLRequest, and the handshake
			defer c.Close()
			_, _ = io.CopyN(io.Discard, c, 8)
			_, _ = io.WriteString(c, "S")
			_ = tls.Server(c, &tls.Config{Certificates: []tls.Certificate{*cert}}).Handshake()
		}
	}()
	var inv tlsconf.Inventory
	trust, err := inv.Trust("users.sql.db", certtest.Write(t, t.TempDir()+"/ca", cert))
	if err != nil {
		t.Fatal(err)
	}
	// In lower case the name would turn TLS off.
	s, err := New(Config{URLs: []string{fmt.Sprintf("postgres://u@LOCALHOST:%d/db", l.Addr().(*net.TCPAddr).Port)}, TLS: trust.Client,
		Query: "SELECT password FROM users WHERE name = '%u'", Password: func() (string, error) { return "", nil }, Timeout: time.Minute,
		Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.Greet()
	if list := inv.List(); len(list) != 1 || !list[0].Soon() {
		t.Errorf("got %v", list)
	}
}
