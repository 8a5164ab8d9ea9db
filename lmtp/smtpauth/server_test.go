package smtpauth

import (
	"bufio"
	"context"
	"encoding/base64"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"murder/internal/auth"
	"murder/test/kit/seed"
)

// source accepts the password "right" for anyone. It is down for "outage", and returns a name with a tab for "injector".
type source struct{}

func (source) Verify(_ context.Context, user, password string, _ auth.Conn) (auth.Account, error) {
	switch {
	case user == "outage":
		return auth.Account{}, auth.ErrUnavailable
	case password != "right":
		return auth.Account{}, auth.ErrRejected
	case user == "injector":
		return auth.Account{Name: "jane\tuser=root"}, nil
	}
	return auth.Account{Name: user}, nil
}

func newServer() *Server {
	lower := func(name string) (string, error) { return strings.ToLower(name), nil }
	return New(auth.NewMechanisms(auth.Config{Source: source{}, Pause: -1, Canonical: lower}), 10, slog.New(slog.DiscardHandler))
}

// scripted is a connection whose client has sent everything and closed its side.
type scripted struct {
	net.Conn
	in  io.Reader
	out strings.Builder
}

func (c *scripted) Read(p []byte) (int, error)       { return c.in.Read(p) }
func (c *scripted) Write(p []byte) (int, error)      { return c.out.Write(p) }
func (c *scripted) SetWriteDeadline(time.Time) error { return nil }
func (c *scripted) Close() error                     { return nil }

// replies returns what follows the handshake.
func replies(s *Server, input string) string {
	c := &scripted{in: strings.NewReader(input)}
	s.serve(c)
	_, out, _ := strings.Cut(c.out.String(), "\nDONE\n")
	return out
}

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

func plain(user, password string) string {
	return "AUTH\t1\tPLAIN\tservice=smtp\trip=192.0.2.1\tsecured\tresp=" + b64("\x00"+user+"\x00"+password) + "\n"
}

func TestReplies(t *testing.T) {
	const (
		accepted = "OK\t1\tuser=jane\n"
		rejected = "FAIL\t1\treason=authentication failed\n"
		needsTLS = "FAIL\t1\treason=mechanism needs a secured connection\n"
	)
	jane := plain("jane", "right")
	inClear := strings.Replace(jane, "\tsecured", "", 1)
	for name, c := range map[string]struct{ input, want string }{
		"canonical name":      {"VERSION\t1\t0\nCPID\t7\n" + plain("JANE", "right"), accepted},
		"wrong password":      {plain("jane", "wrong") + jane, rejected + accepted},
		"acting for another":  {"AUTH\t1\tPLAIN\tsecured\tresp=" + b64("ben\x00jane\x00right") + "\n", rejected},
		"no TLS":              {inClear, needsTLS},
		"no TLS, no address":  {strings.Replace(inClear, "192.0.2.1", "", 1), needsTLS},
		"field after resp":    {strings.Replace(inClear, "\n", "\tsecured\n", 1), needsTLS},
		"tab in a typed name": {plain("jane\tuser=root", "right"), rejected},
		"tab from the source": {plain("injector", "right") + jane, ""},
		"name outside ASCII":  {plain("jörg", "right"), rejected},
		"source is down":      {plain("outage", "right") + jane, ""},
		"unknown mechanism":   {"AUTH\t1\tCRAM-MD5\tsecured\n", "FAIL\t1\treason=unknown mechanism\n"},
		"not base64":          {"AUTH\t1\tPLAIN\tsecured\tresp=!\n" + jane, "FAIL\t1\treason=malformed response\n" + accepted},
		"Exim's empty resp":   {"AUTH\t1\tPLAIN\tsecured\tresp=\nCONT\t1\t" + b64("\x00jane\x00right") + "\n", "CONT\t1\t\n" + accepted},
		"CONT after the end":  {jane + "CONT\t1\t\n" + jane, accepted},
		"CONT of another ID":  {"AUTH\t2\tPLAIN\tsecured\nCONT\t1\t" + b64("\x00jane\x00right") + "\n", "CONT\t2\t\n"},
		"another version":     {"VERSION\t2\t0\n" + jane, ""},
		"too many fields":     {strings.Replace(jane, "\tsecured", strings.Repeat("\tsecured", maxFields), 1), ""},
		"too long":            {strings.Replace(jane, "smtp", strings.Repeat("x", maxLine), 1) + jane, ""},
		"largest response":    {"AUTH\t1\tLOGIN\tsecured\tresp=" + b64(strings.Repeat("x", auth.MaxResponse)) + "\n", "CONT\t1\t" + b64("Password:") + "\n"},
	} {
		if got := replies(newServer(), c.input); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// Whatever the input, each reply is well formed, and only the right password is accepted.
func TestAnyInput(t *testing.T) {
	seed.Rapid(t)
	reply := regexp.MustCompile(`^(OK\t\d+\tuser=[ -~]+|FAIL\t\d+\treason=[a-z ]+|CONT\t\d+\t[A-Za-z0-9+/=]*)\n$`)
	field := rapid.OneOf(rapid.String(), rapid.SampledFrom([]string{"", "secured", "secured=tls", "rip=::1", "rip=", "resp=", "resp==", "\r", "\x00"}))
	s := newServer()

	rapid.Check(t, func(t *rapid.T) {
		var input strings.Builder
		right := 0
		for range rapid.IntRange(1, 6).Draw(t, "requests") {
			password := rapid.SampledFrom([]string{"right", "wrong", ""}).Draw(t, "password")
			if password == "right" {
				right++
			}
			response := b64("\x00" + rapid.OneOf(rapid.Just("jane"), rapid.String()).Draw(t, "user") + "\x00" + password)
			start := rapid.SampledFrom([]string{"AUTH\t1\tPLAIN\tsecured", "AUTH\t02\tlogin\tsecured", "AUTH\t1\tPLAIN", "CONT\t1\t" + response, "AUTH\t-1", "CPID"})
			fields := append([]string{start.Draw(t, "start")}, rapid.SliceOfN(field, 0, 3).Draw(t, "fields")...)
			input.WriteString(strings.Join(fields, "\t") + "\tresp=" + response + "\n")
		}

		out := replies(s, input.String())
		for line := range strings.Lines(out) {
			if !reply.MatchString(line) {
				t.Fatalf("malformed reply %q", line)
			}
		}
		if strings.Count(out, "OK\t") > right {
			t.Fatalf("more logins than right passwords: %q", out)
		}
	})
}

func TestClientAddress(t *testing.T) {
	for rip, want := range map[string]string{"2001:db8::1": "2001:db8::1", "::ffff:192.0.2.1": "192.0.2.1", "fe80::1%eth0": "fe80::1", "NULL": "0.0.0.0"} {
		r, err := parse("AUTH\t1\tPLAIN\trip=" + rip)
		if err != nil || r.client.Peer.Addr() != netip.MustParseAddr(want) {
			t.Errorf("%s: %v, %v", rip, r.client.Peer, err)
		}
	}
}

// Postfix never closes its connection, which must not hold up a restart.
func TestShutdownClosesIdleConnections(t *testing.T) {
	s := newServer()
	client, server := net.Pipe()
	s.gate.Go(server, s.serve)
	if _, err := bufio.NewReader(client).ReadString('\n'); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		t.Error(err)
	}
}
