package backend

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestFaults(t *testing.T) {
	var log strings.Builder
	s := New(Config{Logger: textLogger(&log)})
	usable := func(want bool, after string) {
		t.Helper()
		if st := s.State("be1"); len(st) != 1 || st[0].Usable() != want {
			t.Fatalf("after %s: %+v, want usable %t", after, st, want)
		}
	}
	for range 3 {
		s.LoginEnded("be1", IMAP, fmt.Errorf("%w: STARTTLS is not offered", ErrTLS))
	}
	usable(false, "a failed handshake")
	if text := log.String(); strings.Count(text, "STARTTLS is not offered") != 1 || !strings.Contains(text, "backends.default.tls") {
		t.Errorf("want one line with the cause and the key: %s", text)
	}
	s.LoginEnded("be1", IMAP, nil)
	usable(true, "a login")

	s.Checked("be1", IMAP, Fault{Reason: "wrong separator", At: time.Now()})
	s.LoginEnded("be1", IMAP, nil)
	usable(false, "a failed check and a login")
	s.LoginFailed("be1", IMAP, errors.New("wrong password"))
	s.Checked("be1", IMAP, Fault{})
	usable(true, "a passed check")
}
