package backend

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"murder/internal/mbox"
)

func TestDrainKeepsResponses(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	finish := make(chan struct{})
	go func() {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		for in := bufio.NewScanner(conn); in.Scan(); {
			<-finish
			_, _ = io.WriteString(conn, "done "+in.Text())
		}
	}()
	server, set := mbox.Server(ln.Addr().String()), New(Config{Default: Settings{TLS: NoTLS}})
	conn, err := set.Dial(t.Context(), server, IMAP)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "command\n"); err != nil {
		t.Fatal(err)
	}

	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := set.Drain(short, server); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("while the server works: %v", err)
	}
	if _, err := io.WriteString(conn, "another\n"); err == nil {
		t.Error("a drained connection took another command")
	}
	close(finish)
	if err := set.Drain(t.Context(), server); err != nil {
		t.Errorf("after the server has finished: %v", err)
	}
	if got, err := io.ReadAll(conn); string(got) != "done command" || err != nil {
		t.Errorf("the response: %q, %v", got, err)
	}
}

func TestDrainIgnoresProbes(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0") // it never accepts
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	server, set := mbox.Server(ln.Addr().String()), New(Config{Default: Settings{TLS: NoTLS}})
	conn, err := set.Dial(set.Probing(t.Context()), server, IMAP)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := set.Drain(ctx, server); err != nil {
		t.Error(err)
	}
}
