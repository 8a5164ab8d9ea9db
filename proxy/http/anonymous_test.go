package http

import (
	"net"
	"net/http"
	"net/netip"
	"testing"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"

	"murder/internal/auth"
	"murder/proxy/login"
	"murder/test/kit/safety"
)

func TestAnonymous(t *testing.T) {
	const published = "GET /dav/calendars/user/alice/public/"
	newSite(t, echo).dial().ask(401, published)

	s := newSite(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/dav/calendars/user/alice/private/" {
			w.WriteHeader(http.StatusForbidden)
		}
		echo(w, r)
	})
	s.AllowAnonymous()
	c := s.dial()
	c.ask(200, published, alice)
	got := c.ask(200, published, "Authorize-As: alice")
	got.has(t, "Got-Authorization")
	got.has(t, "Got-Authorize-As")
	if n := s.conns.Load(); n != 2 {
		t.Errorf("%s%d backend connections: an anonymous request must not use one that is logged in", safety.If(n < 2), n)
	}
	for _, request := range []string{"GET /dav/calendars/user/alice/private/", "GET /dav/calendars/user/nobody/public/", "GET /dav/calendars/user/alice/",
		"GET /dav/principals/user/alice/x", "GET /jmap/", "DELETE /dav/calendars/user/alice/public/", "PROPFIND /dav/calendars/user/alice/public/"} {
		c.ask(401, request)
	}
	c.ask(401, published, "X-HTTP-Method-Override: DELETE")
}

func TestHealthCheck(t *testing.T) {
	s := newSite(t, echo)
	c := s.dial()
	c.write("OPTIONS / HTTP/1.0\r\n\r\n") // HAProxy's option httpchk
	c.want(200)
	if s.dial().ask(200, "OPTIONS *").Get("DAV") == "" || s.requests.Load() != 0 {
		t.Error("the frontend must respond itself, with a DAV header")
	}
}

func TestTLSAtLoadBalancer(t *testing.T) {
	header := func(flags uint8) string {
		tlv, err := tlvparse.PP2SSL{Client: flags, TLV: []proxyproto.TLV{{Type: proxyproto.PP2_SUBTYPE_SSL_VERSION, Value: []byte("TLSv1.3")}}}.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		h := proxyproto.HeaderProxyFromAddrs(2, net.TCPAddrFromAddrPort(netip.MustParseAddrPort("192.0.2.7:1234")), net.TCPAddrFromAddrPort(netip.MustParseAddrPort("192.0.2.1:443")))
		if err := h.SetTLVs([]proxyproto.TLV{tlv}); err != nil {
			t.Fatal(err)
		}
		text, err := h.Format()
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	for _, c := range []struct {
		trusted bool
		flags   uint8
		status  int
	}{{true, tlvparse.PP2_BITFIELD_CLIENT_SSL, 200}, {true, 0, 403}, {false, tlvparse.PP2_BITFIELD_CLIENT_SSL, 403}} {
		s := newSite(t, echo, withAuth(auth.Config{Source: new(accounts)}), behindProxy, func(cfg *login.Config) { cfg.ProxiesEndTLS = c.trusted })
		client := s.dial()
		client.write(header(c.flags))
		if got := client.ask(c.status, "GET /dav/", "Authorization: "+basic("alice", "sécret")); c.status == 200 {
			got.has(t, "Got-Forwarded", "proto=https;host=dav.example.org:8443;for=192.0.2.7")
		}
	}
}
