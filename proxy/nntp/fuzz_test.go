package nntp

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/proxy/login/logintest"
)

// Whatever a client sends, before or after login, its session neither panics nor outlives the input.
func FuzzSession(f *testing.F) {
	f.Add("GROUP comp.b\r\nOVER 1-\r\nLIST ACTIVE comp.*\r\nARTICLE <a@b>\r\n")
	f.Add("POST\r\nNewsgroups: comp.b,\r\n comp.x\r\n\r\n..\r\n.\r\nQUIT\r\n")
	f.Add("TAKETHIS <a@b>\n.\nAUTHINFO SASL PLAIN =\n\x00\xff")
	f.Fuzz(func(t *testing.T, input string) {
		m, registry := &logintest.Map{}, prometheus.NewRegistry()
		m.Set("news.comp.b", "be2", mbox.Active)
		cfg := Config{Config: logintest.Config(t, backend.NNTP, m, map[mbox.Server]int{"be2": logintest.ClosedPort(t)}), Prefix: "news"}
		cfg.Metrics = registry
		s, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		dial := logintest.Start(t, s, nil)
		for _, login := range []string{"", "AUTHINFO USER alice\r\nAUTHINFO PASS secret\r\n"} {
			p := dial()
			p.Want("200 ")
			go func() {
				p.Send(login + input)
				_ = p.Conn.(*net.TCPConn).CloseWrite() // fails if the server has closed first
			}()
			if _, err := io.Copy(io.Discard, p.R); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatal("the session did not end")
			}
		}
		if panics(t, registry) != 0 {
			t.Error("a session panicked")
		}
	})
}

func panics(t *testing.T, registry *prometheus.Registry) float64 {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		if family.GetName() == "murder_nntp_panics_total" {
			return family.GetMetric()[0].GetCounter().GetValue()
		}
	}
	t.Fatal("panics are not counted")
	return 0
}
