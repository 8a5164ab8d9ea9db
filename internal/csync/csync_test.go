package csync

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/internal/tlsconf"
)

func newServer(t testing.TB) *Server {
	users, err := auth.NewUsers(auth.User{Account: auth.Account{Name: "be1"}, Password: "{PLAIN}secret"})
	if err != nil {
		t.Fatal(err)
	}
	return &Server{Name: "c1", AllowPlaintext: true, Auth: auth.NewMechanisms(auth.Config{Source: users, AllowPlaintext: true, Pause: -1})}
}

// script is a client that has sent all its input.
type script struct {
	net.Conn
	in  *strings.Reader
	out bytes.Buffer
}

func (s *script) Read(p []byte) (int, error)  { return s.in.Read(p) }
func (s *script) Write(p []byte) (int, error) { return s.out.Write(p) }
func (s *script) LocalAddr() net.Addr         { return &net.TCPAddr{} }
func (s *script) RemoteAddr() net.Addr        { return &net.TCPAddr{} }

var plain = encode([]byte("\x00be1\x00secret"))

var dialogues = []struct {
	input, last string // last is the beginning of the server's last line
	ok          bool
}{
	{"AUTHENTICATE PLAIN " + plain + "\r\nGET USER kim\r\n", "OK Success", true},
	{"noop\nauthenticate plain\n" + plain + "\nGET USER kim\r\n", "OK Success", true},
	{"AUTHENTICATE PLAIN " + encode([]byte("\x00be1\x00wrong")) + "\r\nAUTHENTICATE PLAIN " + plain + "\r\n", "NO authentication failed", false},
	{"AUTHENTICATE PLAIN\r\n*\r\n", "NO authentication failed", false},
	{"AUTHENTICATE PLAIN =\r\n", "NO authentication failed", false},
	{"AUTHENTICATE ANONYMOUS\r\n", "NO mechanism not offered", false},
	{"AUTHENTICATE PLAIN " + plain, "* OK", false},
	{"APPLY UNUSER kim\r\n", "NO Please authenticate first", false},
	{"STARTTLS\r\n", "NO Please authenticate first", false},
	{"EXIT\r\n", "OK Finished", false},
	{strings.Repeat("NOOP\r\n", maxCommands) + "AUTHENTICATE PLAIN " + plain + "\r\n", "OK Noop", false},
	{strings.Repeat("x", maxLine) + "\r\nAUTHENTICATE PLAIN " + plain + "\r\n", "* OK", false},
}

func TestAccept(t *testing.T) {
	s := newServer(t)
	for _, d := range dialogues {
		client := &script{in: strings.NewReader(d.input)}
		login, err := s.Accept(t.Context(), client)
		if (err == nil) != d.ok {
			t.Errorf("%.60q: %v", d.input, err)
		} else if d.ok {
			conn, _ := login.Admit()
			if rest, _ := io.ReadAll(conn); login.Authc != "be1" || string(rest) != "GET USER kim\r\n" {
				t.Errorf("%.60q: %s, followed by %q", d.input, login.Authc, rest)
			}
		}
		if lines := strings.Split(strings.TrimSpace(client.out.String()), "\r\n"); !strings.HasPrefix(lines[len(lines)-1], d.last) {
			t.Errorf("%.60q: %q, want %q last", d.input, lines, d.last)
		}
	}
}

func FuzzAccept(f *testing.F) {
	s := newServer(f)
	for _, d := range dialogues {
		f.Add(d.input)
	}
	f.Add("AUTHENTICATE SCRAM-SHA-256 " + encode([]byte("n,,n=be1,r=abcdefgh")) + "\r\n" + encode([]byte("c=biws,r=abcdefgh,p=AAAA")) + "\r\n")
	f.Fuzz(func(t *testing.T, input string) {
		client := &script{in: strings.NewReader(input)}
		if login, err := s.Accept(t.Context(), client); err == nil && login.Authc != "be1" {
			t.Errorf("%q has logged in", login.Authc)
		}
		if read := len(input) - client.in.Len(); read > 2*maxCommands*maxLine || client.out.Len() > 4*maxLine {
			t.Errorf("read %d bytes and wrote %d before the login", read, client.out.Len())
		}
	})
}

func TestTLSIsRequired(t *testing.T) {
	s := newServer(t)
	s.AllowPlaintext, s.TLS = false, certificate(t)
	client := &script{in: strings.NewReader("AUTHENTICATE PLAIN " + plain + "\r\n")}
	if _, err := s.Accept(t.Context(), client); err == nil || strings.Contains(client.out.String(), "* SASL") {
		t.Errorf("without TLS: %v, %q", err, client.out.String())
	}
}

func certificate(t *testing.T) *tls.Config {
	cert, key := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
	if err := tlsconf.WriteSelfSigned(cert, key, "127.0.0.1"); err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}}
}

func TestDial(t *testing.T) {
	errMisnamed := errors.New("another server")
	for _, c := range []struct {
		name, greeter, password, want string
		noTLS                         bool
	}{
		{name: "SCRAM over TLS", greeter: "be2 Cyrus sync server", password: "secret"},
		{name: "wrong password", greeter: "be2 Cyrus sync server", password: "wrong", want: "refused the login"},
		{name: "no TLS there", greeter: "be2 Cyrus sync server", password: "secret", noTLS: true, want: "refused STARTTLS"},
		{name: "another server", greeter: "be3 Cyrus sync server", password: "secret", want: errMisnamed.Error()},
		{name: "a relay", greeter: "be2", password: "secret", want: "no sync_server"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newServer(t)
			if s.Name = c.greeter; !c.noTLS {
				s.TLS = certificate(t)
			}
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			go func() {
				conn, err := ln.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				if login, err := s.Accept(context.Background(), conn); err == nil {
					_, _ = login.Admit() // the client reports a failure
				}
			}()
			settings := backend.Settings{Host: "127.0.0.1", TLS: backend.Implicit, Verify: backend.VerifyNone, Authname: "be1", Password: c.password}
			r, err := Dial(t.Context(), "be2", settings, ln.Addr().(*net.TCPAddr).Port, func(name mbox.Server) error {
				return map[bool]error{true: errMisnamed}[name != "be2"]
			})
			if err == nil {
				r.Close()
			}
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}
}
