package config

import (
	"strings"
	"testing"
)

func TestValuesThatCannotWork(t *testing.T) {
	const head = "[node]\nid = \"c1\"\n"
	for text, want := range map[string][]string{
		"[move]\nrate = 2400\nkeep = 24 # hours\r\n":                {"f:5:", "move.keep", "not a duration"},
		"[move]\nsettle = true\n":                                   {"f:4:", "move.settle", "not a duration"},
		"[users.ldap.\"a.b\"]\ntimeout = 1.5\n":                     {"f:4:", "timeout", "not a duration"},
		"[move]\nrate = 40\n":                                       {"f:4:", "move.rate", "40MB/s"},
		"[move]\nrate = \"fast\"\n":                                 {"f:4:", "move.rate", "not a rate"},
		"[tls]\ntrust_proxies = true\nrequire_client_cert = true\n": {"f:4:", "tls.trust_proxies"},
	} {
		_, err := Parse([]byte(head+text), "f")
		for _, part := range want {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("%q: got %v, want %q in it", text, err, part)
			}
		}
	}
	for text, want := range map[string]Rate{`"40MB/s"`: 40e6, "20_000_000": 20e6, "0": 0} {
		if c, _, err := decode([]byte(head+"[move]\nrate = "+text), "f"); err != nil || c.Move.Rate != want {
			t.Errorf("rate = %s: %v, want %d", text, err, want)
		}
	}
}
