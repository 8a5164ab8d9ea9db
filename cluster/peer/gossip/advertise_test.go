package gossip

import (
	"net"
	"strings"
	"testing"
)

func TestNameThatResolvesToLoopback(t *testing.T) {
	remote, local := route{known: true, source: net.ParseIP("192.0.2.3")}, route{known: true}
	for name, c := range map[string]struct {
		own, bound string
		route      route
		want, err  string
	}{
		"Debian's installer":   {own: "127.0.1.1", route: remote, want: "192.0.2.3"},
		"IPv6":                 {own: "::1", bound: "::", route: remote, want: "192.0.2.3"},
		"bound to one address": {own: "127.0.1.1", bound: "192.0.2.4", route: remote, want: "192.0.2.4"},
		"bound to loopback":    {own: "127.0.1.1", bound: "127.0.1.1", route: remote, want: "127.0.1.1", err: "/etc/hosts"},
		"all on one host":      {own: "127.0.1.1", route: local, want: "127.0.1.1"},
		"first on loopback":    {own: "127.0.0.2", bound: "127.0.0.2", want: "127.0.0.2"},
		"first coordinator":    {own: "127.0.1.1", err: ErrAlone.Error()},
	} {
		got, err := replaceLoopback("be3", net.ParseIP(c.own), net.ParseIP(c.bound), c.route)
		if got != c.want || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func TestClusterOnLoopback(t *testing.T) {
	if r := findRoute([]string{"no port", "127.0.0.2:7401"}); !r.known || r.source != nil {
		t.Errorf("got %+v", r)
	}
	if got, err := OwnAddress(":0", "127.0.0.3", nil); got != "127.0.0.3" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}
