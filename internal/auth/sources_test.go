package auth

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/internal/auth/pwhash"
	"murder/test/kit/safety"
)

func hashed(t testing.TB, form, password string) string {
	t.Helper()
	h, err := pwhash.New(form, password)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestHashPassword(t *testing.T) {
	for _, form := range []string{pwhash.FormArgon2id, pwhash.FormBcrypt, pwhash.FormScramSHA256, pwhash.FormScramSHA1, pwhash.FormPlain} {
		h := hashed(t, form, "pässword")
		if again := hashed(t, form, "pässword"); form != pwhash.FormPlain && again == h {
			t.Errorf("%s: no salt", form)
		}
		u := users(t, "a:"+h)
		if _, err := u.Verify(t.Context(), "a", "pässword", local); err != nil {
			t.Errorf("%s: right password: %v", form, err)
		}
		if _, err := u.Verify(t.Context(), "a", "password", local); !errors.Is(err, ErrRejected) {
			t.Errorf("%s: wrong password: %v", form, err)
		}
	}
	for _, c := range [][2]string{{pwhash.FormArgon2id, ""}, {"md5", "x"}, {pwhash.FormPlain, "a:b"}, {pwhash.FormArgon2id, "a\nb"}, {pwhash.FormBcrypt, strings.Repeat("x", 73)}} {
		if h, err := pwhash.New(c[0], c[1]); err == nil {
			t.Errorf("%s of %q gave %s", c[0], c[1], h)
		}
	}
}

// Hashes made by others: the second is the example of RFC 7677, the rest is from crypt(3) of glibc's
// successor, libxcrypt 4.4.
func TestForeignHashes(t *testing.T) {
	u := users(t,
		"six:$6$QAu0Vrrw9ftUYgkT$W8AmcYUHaOyevvdsD5N5Lh5TLI7foh8IGvDV.l2Qsdg2VKYvRt2vertlbdfo8xyQ/f/3y/EnLfYAZcC6fQ6hW/",
		"rounds:$5$rounds=2000$saltsalt$VugJAabtS0u89Oj5iGtvFY4sYH1Z6n3SZo.caxiODzA", "ldap:{CRYPT}$6$rounds=1500$pepper$njb0ziyK9qyST4flD7CSBkNDIpFrObtace5Kd2PGB6b6wZjGBYZWdm2oGB.yiw/owZ2CFTXCemHSxMCm7tQbL0", "why:$y$j9T$abcdefghijkl$H0st8d57pwR7fIYLpdYp.aME/9.PJAvdzcHbKvRHk86", "one:$1$nacl$p.e25RaIowrxIqxpDH8SI/",
		"b:$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga",
		"user:{SCRAM-SHA-256}4096,W22ZaJ0SNY7soEsUEjb6gQ==,WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=,wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=")
	for user, password := range map[string]string{"b": "allmine", "user": "pencil", "six": "pw", "rounds": "pw", "ldap": "pw", "why": "pw", "one": "pw"} {
		if _, err := u.Verify(t.Context(), user, password+"x", local); !errors.Is(err, ErrRejected) {
			t.Errorf("%s with another password: %v", user, err)
		}
		if _, err := u.Verify(t.Context(), user, password, local); err != nil {
			t.Errorf("%s: %v", user, err)
		}
	}
}

func TestFileReload(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users")
	var log bytes.Buffer
	write := func(text string) {
		t.Helper()
		tmp := path + ".new"
		if err := os.WriteFile(tmp, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(tmp, path); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := OpenFile(path, nil, nil); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("missing file: %v", err)
	}
	write("alice:{PLAIN}one\n")
	f, err := OpenFile(path, nil, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	ask := func(password string) error {
		f.checked.Store(0) // a second has passed
		_, err := f.Verify(t.Context(), "alice", password, local)
		return err
	}
	if err := ask("one"); err != nil {
		t.Fatal(err)
	}
	write("alice:{PLAIN}two\n")
	if err := ask("two"); err != nil {
		t.Errorf("after a change: %v", err)
	}
	write("alice:oops\n")
	if err := ask("two"); err != nil {
		t.Errorf("after a broken change: %v", err)
	}
	if !strings.Contains(log.String(), path+":1: user alice") {
		t.Errorf("log: %s", log.String())
	}
	before := log.Len()
	if ask("two"); log.Len() != before {
		t.Errorf("the same broken file logged twice: %s", log.String()[before:])
	}
	os.Remove(path)
	if err := ask("two"); err != nil {
		t.Errorf("after removal: %v", err)
	}
	write("alice:{PLAIN}three\n")
	if err := ask("three"); err != nil {
		t.Errorf("after repair: %v", err)
	}
}

func TestChain(t *testing.T) {
	first, second := users(t, "a:{PLAIN}1"), users(t, "a:{PLAIN}2", "b:{PLAIN}2:@admin")
	down := sourceFunc(func(context.Context, string, string) (Account, error) { return Account{}, ErrUnavailable })
	for _, c := range []struct {
		ch             Source
		user, password string
		err            error
	}{
		{Chain(first, second), "a", "1", nil},
		{Chain(first, second), "a", "2", ErrRejected},
		{Chain(first, second), "b", "2", nil},
		{Chain(first, second), "c", "2", ErrUnknownUser},
		{Chain(first, down), "a", "1", nil},
		{Chain(first, down), "b", "2", ErrUnavailable},
	} {
		if _, err := c.ch.Verify(t.Context(), c.user, c.password, local); !errors.Is(err, c.err) {
			t.Errorf("%s %s: %v, want %v", c.user, c.password, err, c.err)
		}
	}
	both := Chain(first, second).(AccountSource)
	if a, err := both.Lookup(t.Context(), "b", local); err != nil || !a.Admin {
		t.Errorf("%+v %v", a, err)
	}
	if _, err := both.Lookup(t.Context(), "c", local); !errors.Is(err, ErrUnknownUser) {
		t.Error(err)
	}
	if a, err := Chain(first, down).(AccountSource).Lookup(t.Context(), "c", local); err != nil || a.Name != "c" {
		t.Errorf("%+v %v", a, err)
	}
	if a, err := Chain(first, down).(AccountSource).Lookup(t.Context(), "c", Conn{Shown: true}); !errors.Is(err, ErrUnknownUser) {
		t.Errorf("with a token, and known to nobody: %+v %v", a, err)
	}
}

func TestSaslauthd(t *testing.T) {
	path := filepath.Join(t.TempDir(), "mux")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan struct{})
	go func() {
		defer close(served)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			answerSaslauthd(conn)
		}
	}()
	defer func() { l.Close(); <-served }()
	s := &Saslauthd{Path: path, Realm: "home"}
	pop := Conn{Protocol: "pop3"}
	for _, c := range []struct {
		user, password string
		want           error
	}{
		{"alice", "alice/pop/home", nil},
		{"alice@example.org", "alice/pop/example.org", nil},
		{"alice", "wrong", ErrRejected},
		{"alice", "odd", ErrUnavailable},
		{"alice", "short", ErrUnavailable},
	} {
		a, err := s.Verify(t.Context(), c.user, c.password, pop)
		if !errors.Is(err, c.want) || err == nil && (a.Name != c.user || c.want != nil) {
			t.Errorf("%s%s %s: %+v %v", safety.If(err == nil), c.user, c.password, a, err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := s.Verify(ctx, "alice", "hang", pop); !errors.Is(err, ErrUnavailable) {
		t.Errorf("hanging: %v", err)
	}
	if _, err := (&Saslauthd{Path: path + "x"}).Verify(t.Context(), "alice", "x", pop); !errors.Is(err, ErrUnavailable) {
		t.Errorf("no socket: %v", err)
	}
}

// answerSaslauthd accepts login/service/realm as the password.
func answerSaslauthd(conn net.Conn) {
	defer conn.Close()
	var fields [4]string
	for i := range fields {
		var size [2]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			return
		}
		text := make([]byte, binary.BigEndian.Uint16(size[:]))
		if _, err := io.ReadFull(conn, text); err != nil {
			return
		}
		fields[i] = string(text)
	}
	answer := "NO authentication failed"
	switch fields[1] {
	case fields[0] + "/" + fields[2] + "/" + fields[3]:
		answer = "OK"
	case "odd":
		answer = "MAYBE"
	case "short":
		conn.Write([]byte{0})
		return
	case "hang":
		io.Copy(io.Discard, conn)
		return
	}
	conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
}
