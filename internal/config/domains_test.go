package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestSocketmapDomains(t *testing.T) {
	t.Parallel()
	parse := func(name string) (*Config, error) {
		return Parse(fmt.Appendf(nil, "[socketmap]\ndomains = [%q]\n", name), "f")
	}
	for name, want := range map[string]string{
		"Example.ORG.": "example.org", "Bücher.example": "xn--bcher-kva.example", "XN--bcher-kva.example": "xn--bcher-kva.example",
		"faß.example": "xn--fa-hia.example", "localhost": "localhost",
	} {
		c, err := parse(name)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Socketmap.ASCIIDomains()[0]; got != want {
			t.Errorf("%q became %q, want %q", name, got, want)
		}
	}
	for _, name := range []string{"", ".", "*", "*.example.org", ".example.org", "@example.org", "a.org, b.org", "example.org.."} {
		if _, err := parse(name); err == nil || !strings.Contains(err.Error(), "is not a domain name") {
			t.Errorf("%q: %v", name, err)
		}
	}
}
