//go:build cyrus

package imapcyrus

import (
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"

	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
	"murder/test/cyrus"
)

func adminConn(t *testing.T, n *cyrus.Node) (*imapclient.Conn, *cyrusadmin.Client) {
	t.Helper()
	set := backend.New(backend.Config{Default: backend.Settings{TLS: backend.NoTLS, Authname: "cyrus", Password: Password}})
	c, err := imapclient.Dialer{Backends: set}.Connect(t.Context(), mbox.Server(n.Addr(cyrus.IMAPPort)), "", "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Logout)
	return c, cyrusadmin.New(c, mbox.Namespace{})
}

// firstLiteral runs a command and returns the first literal or file in its responses.
func firstLiteral(t *testing.T, c *imapclient.Conn, cmd string) (data []byte) {
	t.Helper()
	err := c.Stream(t.Context(), imapclient.NewCommand(cmd), func(r *imapclient.Response) error {
		_, body, err := r.Next(1000)
		if body != nil && data == nil {
			data, err = io.ReadAll(body)
		}
		return err
	})
	if err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
	return data
}

// The client that coordinators use creates a user, streams a message larger than Run allows, and moves the user.
func TestAdminClient(t *testing.T) {
	const name, ext = "user.streamer", "user/streamer"
	ctx := t.Context()
	_, source := adminConn(t, world.Be2)
	targetConn, target := adminConn(t, world.Be1)
	run := func(c *imapclient.Conn, cmd string) string {
		t.Helper()
		lines, err := c.RunContext(ctx, cmd)
		if err != nil {
			t.Fatalf("%s: %v", cmd, err)
		}
		return strings.Join(lines, "\n")
	}
	expect := func(at *cyrusadmin.Client, want cyrusadmin.Presence) {
		t.Helper()
		if got, err := at.Lookup(ctx, name); got != want || err != nil {
			t.Fatalf("Lookup: got %v, %v, want %v", got, err, want)
		}
	}
	expect(source, cyrusadmin.Absent)
	if err := source.Create(ctx, name); err != nil {
		t.Fatal(err)
	}
	conn, source := adminConn(t, world.Be2) // Create has ended the session
	expect(source, cyrusadmin.Present)
	run(conn, "SETACL "+ext+" cyrus lrswipkxtecda")

	body := message("large") + strings.Repeat("a line that ends like an announcement {5}\r\n", 120_000)
	if err := conn.Stream(ctx, imapclient.NewCommand("APPEND "+ext+" ").Literal(int64(len(body)), strings.NewReader(body)), nil); err != nil {
		t.Fatal(err)
	}
	listing := run(conn, "SYNCGET FULLMAILBOX "+name)
	m := regexp.MustCompile(`UNIQUEID (\S+).* GUID ([0-9a-f]{40})`).FindStringSubmatch(listing)
	if m == nil {
		t.Fatalf("no message in %q", listing)
	}
	fetch := "SYNCGET FETCH %(MBOXNAME " + name + " PARTITION default UNIQUEID " + m[1] + " GUID " + m[2] + " UID 1)"
	if got := firstLiteral(t, conn, fetch); string(got) != body {
		t.Errorf("SYNCGET FETCH returned %d bytes, want %d", len(got), len(body))
	}

	if !cyrus.AtLeast(t, 3, 4) { // with unixhierarchysep, cmd_xfer finds no user and reports success
		run(conn, "DELETE "+ext)
		return
	}
	var refused *imapclient.StatusError
	if err := source.Xfer(ctx, name, mbox.At(mbox.Server(world.Be1.Server), "nosuchpartition")); !errors.As(err, &refused) {
		t.Fatalf("Xfer to an unknown partition: %v", err)
	}
	if err := source.Xfer(ctx, name, mbox.At(mbox.Server(world.Be1.Server), "")); err != nil {
		t.Fatal(err)
	}
	expect(source, cyrusadmin.Absent)
	expect(target, cyrusadmin.Present)
	run(targetConn, "EXAMINE "+ext)
	if got := firstLiteral(t, targetConn, "FETCH 1 BODY.PEEK[]"); string(got) != body {
		t.Errorf("FETCH returned %d bytes, want %d", len(got), len(body))
	}
	run(targetConn, "UNSELECT")
	run(targetConn, "DELETE "+ext)
}
