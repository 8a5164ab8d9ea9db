package process

import (
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"murder/test/kit/harness"
)

// A password needs no STARTTLS only if tls.trust_proxies is set and the load balancer says that the client has used TLS.
func TestTLSEndsAtLoadBalancer(t *testing.T) {
	t.Parallel()
	// PROXY v2 for the client 192.0.2.7, with PP2_TYPE_SSL. Its first byte is 1 for TLS.
	const header = "\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x1e\xc0\x00\x02\x07\xc0\x00\x02\x01\x04\xd2\x03\xe1" +
		"\x20\x00\x0f%c\x00\x00\x00\x00\x21\x00\x07TLSv1.3"
	plain := base64.StdEncoding.EncodeToString([]byte("\x00u1\x00labpass"))
	protocols := []struct{ name, request, accepted string }{
		{"imap", "a AUTHENTICATE PLAIN " + plain + "\r\nb LOGOUT\r\n", "\na OK"},
		{"pop3", "CAPA\r\nQUIT\r\n", "PLAIN"}, // demo backends have neither POP3 nor ManageSieve
		{"sieve", "LOGOUT\r\n", "PLAIN"},
	}
	args := []string{"--set", "f1/tls.trust_proxies=true"}
	for _, p := range protocols {
		args = append(args, "--set", p.name+`.proxies=["127.0.0.2"]`)
	}
	c := harness.Start(t, harness.Options{Coordinators: 1, Frontends: 2, Args: args})
	balancer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for _, p := range protocols {
		for _, try := range []struct {
			node string
			tls  byte
			want bool
		}{{"f1", 1, true}, {"f1", 0, false}, {"f2", 1, false}} {
			conn, err := balancer.DialContext(t.Context(), "tcp", c.Addr(try.node, p.name))
			if err != nil {
				t.Fatal(err)
			}
			conn.SetDeadline(time.Now().Add(time.Minute))
			fmt.Fprintf(conn, header+"%s", try.tls, p.request)
			got, err := io.ReadAll(conn)
			conn.Close()
			if err != nil || len(got) == 0 || strings.Contains(string(got), p.accepted) != try.want {
				t.Errorf("%s, %+v: %q, %v", p.name, try, got, err)
			}
		}
	}
}
