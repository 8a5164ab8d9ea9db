package config

import (
	"strings"

	"golang.org/x/net/idna"
)

var domainProfile = idna.New(idna.MapForLookup(), idna.CheckHyphens(false), idna.VerifyDNSLength(true))

func asciiDomain(name string) (ascii string, ok bool) {
	ascii, err := domainProfile.ToASCII(strings.TrimSuffix(name, "."))
	return ascii, err == nil && !strings.HasSuffix(ascii, ".")
}

// ASCIIDomains returns socketmap.domains in lowercase ASCII (RFC 5890), without trailing dots.
func (s *Socketmap) ASCIIDomains() []string {
	names := make([]string, len(s.Domains))
	for i, name := range s.Domains {
		names[i], _ = asciiDomain(name) // validated
	}
	return names
}

func (k *checker) mailDomains(key string, names []string) {
	for _, name := range names {
		if _, ok := asciiDomain(name); !ok {
			k.add(key, `list each domain and subdomain in full, as in ["example.org", "lists.example.org"]`, "%q is not a domain name", name)
		}
	}
}
