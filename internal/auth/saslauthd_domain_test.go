package auth

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
)

// serveSaslauthd responds to each request with what respond returns for its login, password and realm.
func serveSaslauthd(t *testing.T, respond func(login, password, realm string) string) (path string) {
	path = filepath.Join(t.TempDir(), "mux")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan struct{})
	t.Cleanup(func() { l.Close(); <-served })

	go func() {
		defer close(served)
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			var fields [4]string
			for i := range fields {
				var size uint16
				_ = binary.Read(conn, binary.BigEndian, &size) // a short request gets a refusal
				text, _ := io.ReadAll(io.LimitReader(conn, int64(size)))
				fields[i] = string(text)
			}
			response := respond(fields[0], fields[1], fields[3])
			_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
			conn.Close()
		}
	}()
	return path
}

func TestSaslauthdMustCompareTheDomain(t *testing.T) {
	var requests atomic.Int32
	path := serveSaslauthd(t, func(login, password, realm string) string {
		requests.Add(1)
		switch {
		case password != "secret":
			return "NO"
		case login == "anywhere", realm == "example.org":
			return "OK"
		case login == "flaky":
			return "?"
		}
		return "NO"
	})
	virtual, plain := &Saslauthd{Path: path, Virtual: true}, &Saslauthd{Path: path}

	for i, c := range []struct {
		source         *Saslauthd
		user, password string
		want           error
		requests       int32
	}{
		{virtual, "anywhere", "secret", nil, 1},
		{virtual, "anywhere@example.org", "secret", ErrRejected, 2},
		{virtual, "jane@example.org", "wrong", ErrRejected, 1},
		{virtual, "anywhere@example.org", "secret", ErrRejected, 2},
		{virtual, "flaky@example.org", "secret", ErrUnavailable, 2},
		{plain, "anywhere@example.org", "secret", nil, 1},
		{virtual, "jane@example.org", "secret", nil, 2},
		{virtual, "kim@example.org", "secret", nil, 1},
	} {
		_, err := c.source.Verify(t.Context(), c.user, c.password, Conn{Protocol: "imap"})
		if got := requests.Swap(0); !errors.Is(err, c.want) || got != c.requests {
			t.Errorf("%d, %s: %v after %d requests, want %v after %d", i, c.user, err, got, c.want, c.requests)
		}
	}
}
