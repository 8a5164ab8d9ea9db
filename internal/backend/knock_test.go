package backend

import (
	"io"
	"net"
	"testing"
	"time"
)

func TestKnock(t *testing.T) {
	say := func(text string) func(net.Conn) {
		return func(c net.Conn) {
			_, _ = io.WriteString(c, text)
			_, _ = io.Copy(io.Discard, c)
		}
	}
	const certificateExpired = "\x15\x03\x03\x00\x02\x02\x2d" // a TLS alert
	for name, c := range map[string]struct {
		serve func(net.Conn)
		tls   TLSPolicy
		want  Sign
	}{
		"greets":                  {say("* OK ready\r\n"), StartTLS, Greets},
		"refuses clients":         {say("* BYE maintenance\r\n"), StartTLS, Greets},
		"fails the TLS handshake": {say(certificateExpired), Implicit, Greets},
		"hung":                    {say(""), StartTLS, Accepts},
		"hung before TLS":         {say(""), Implicit, Accepts},
		"proxy of a dead server":  {func(net.Conn) {}, StartTLS, NoSign},
		"stopped":                 {nil, StartTLS, NoSign},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			if c.serve == nil {
				l.Close()
			}
			go func() {
				if conn, err := l.Accept(); err == nil {
					defer conn.Close()
					c.serve(conn)
				}
			}()

			wait := time.Minute
			if c.want == Accepts {
				wait = 10 * time.Millisecond
			}
			s := Settings{Host: "127.0.0.1", Ports: map[Service]int{IMAP: l.Addr().(*net.TCPAddr).Port}, TLS: c.tls, Fenced: true}
			if got, _ := s.Knock(t.Context(), IMAP, wait); got != c.want {
				t.Errorf("got sign %d, want %d", got, c.want)
			}
		})
	}
}
