package process

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/textproto"
	"testing"
	"time"

	"murder/test/kit/harness"
)

// A stopping frontend fails /readyz first, and serves new clients for as long as it waits for a slow one.
func TestStoppingFrontendKeepsServing(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Coordinators: 1, Args: []string{"--set", "f1/node.drain_timeout=20s"}})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	greeted := func(service string) *textproto.Conn {
		t.Helper()
		conn, err := net.Dial("tcp", c.Addr("f1", service))
		must(err)
		t.Cleanup(func() { conn.Close() })
		must(conn.SetDeadline(time.Now().Add(patience)))
		text := textproto.NewConn(conn)
		_, err = text.ReadLine()
		must(err)
		return text
	}
	slow, idle := greeted("lmtp"), greeted("imap")
	say := func(mta *textproto.Conn, commands ...string) {
		t.Helper()
		for _, command := range commands {
			must(mta.PrintfLine("%s", command))
			_, _, err := mta.ReadResponse(250)
			must(err)
		}
	}
	say(slow, "LHLO mta.example.org", "MAIL FROM:<s@example.org>")

	stopped := make(chan error, 1)
	go func() { stopped <- c.Stop("f1") }()
	await(t, ctx, "/readyz fails", func() error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.Addr("f1", "http")+"/readyz", nil)
		must(err)
		res, err := http.DefaultClient.Do(req)
		must(err)
		if res.Body.Close(); res.StatusCode != http.StatusServiceUnavailable {
			return errors.New(res.Status)
		}
		return nil
	})
	if line, err := idle.ReadLine(); line != "* BYE [UNAVAILABLE] Server is shutting down, reconnect" {
		t.Fatalf("an idle client was told %q, %v", line, err)
	}
	for _, service := range []string{"pop3", "sieve"} {
		greeted(service)
	}

	// Of the sessions that began during the shutdown, a delivery outlasts the others.
	late, stuck := greeted("lmtp"), greeted("imap")
	say(late, "LHLO mta.example.org", "MAIL FROM:<s@example.org>")
	must(stuck.PrintfLine("a LOGIN {5}"))
	_, err := stuck.ReadLine()
	must(err)
	say(slow, "RSET")
	for err == nil {
		_, err = stuck.ReadLine()
	}
	time.Sleep(200 * time.Millisecond) // so that a delivery with the same limit would be gone
	say(late, "RSET")
	must(<-stopped)
}
