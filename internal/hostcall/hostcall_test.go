//go:build linux

package hostcall

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
)

const upper Request[string, string] = "upper"

func serve(t *testing.T, uid int) Client {
	log, c := slog.New(slog.DiscardHandler), Client{Socket: t.TempDir() + "/s"}
	ln, err := Listen(c.Socket, []uint32{uint32(uid)}, log)
	if err != nil {
		t.Fatal(err)
	}

	h := Handlers{}
	upper.Handle(h, func(_ context.Context, in string) (string, error) {
		if in == "" {
			return "", errors.New("empty")
		}
		return strings.ToUpper(in), nil
	})
	go func() { _ = h.Serve(t.Context(), ln, log) }()
	return c
}

func TestCall(t *testing.T) {
	c := serve(t, os.Getuid())
	if got, err := upper.Call(t.Context(), c, "a"); got != "A" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := upper.Call(t.Context(), c, ""); err == nil || err.Error() != "empty" {
		t.Errorf("the handler's error: got %v", err)
	}
	if _, err := Request[int, int]("other").Call(t.Context(), c, 1); !errors.Is(err, ErrUnavailable) {
		t.Errorf("an unknown request: got %v", err)
	}
	if _, err := upper.Call(t.Context(), Client{Socket: c.Socket + "x"}, "a"); !errors.Is(err, ErrUnavailable) {
		t.Errorf("no socket: got %v", err)
	}
}

func TestOtherUsersAreRefused(t *testing.T) {
	if got, err := upper.Call(t.Context(), serve(t, os.Getuid()+1), "a"); err == nil || errors.Is(err, ErrUnavailable) {
		t.Errorf("got %q, %v", got, err)
	}
}
