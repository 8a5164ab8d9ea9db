package backend

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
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

func TestRestartIsNoFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		s := New(Config{Logger: textLogger(&log)})
		for _, err := range []error{io.EOF, nil, ErrGoodbye} {
			s.LoginEnded("be1", LMTP, err)
			time.Sleep(restartWithin)
		}
		if log.Len() > 0 {
			t.Errorf("two restarts were logged: %s", &log)
		}
		s.LoginEnded("be1", LMTP, io.EOF)
		if st := s.State("be1"); len(st) != 1 || !st[0].Faulty() {
			t.Errorf("a backend that keeps dropping logins: %+v", st)
		}
	})
}
