package kerberos

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"
)

// A keytab that is being copied may end at any byte.
func TestTruncatedKeytab(t *testing.T) {
	a, keys := acceptor(t)
	var log strings.Builder
	a.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	whole, err := os.ReadFile(a.cfg.Keytab)
	if err != nil {
		t.Fatal(err)
	}
	first, _ := request(t, keys, "imap/mail", realm, time.Now())
	for n := range whole {
		if err := os.WriteFile(a.cfg.Keytab, whole[:n], 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadKeytab(a.cfg.Keytab); err != nil && strings.Contains(err.Error(), realm) {
			t.Fatalf("cut at %d: the error quotes the file", n)
		}
		s, _ := begin(a)
		if _, _, err := s.Next(first); err != nil {
			t.Fatalf("cut at %d: %v", n, err)
		}
	}
	if text := log.String(); !strings.Contains(text, "is truncated") || strings.Contains(text, realm) || strings.Count(text, "\n") > len(known) {
		t.Errorf("log: %s", text)
	}
}
