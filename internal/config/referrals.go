package config

import (
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"
)

// publicName is what may stand as a host in a URL.
var publicName = regexp.MustCompile(`^([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]+)?$`)

func (c *Config) validateReferrals(k *checker) {
	if c.Backends.Default.Public != "" {
		k.add("backends.default.public", "set it for each backend in backends.servers.NAME", "would send clients to one backend for all mailboxes")
	}
	from, public := len(k.problems), false
	for _, name := range slices.Sorted(maps.Keys(c.Backends.Servers)) {
		b := c.Backends.Servers[name]
		public = public || b.Public != ""
		if b.Public == "" || publicName.MatchString(b.Public) {
			continue
		}
		hint := "write the host alone, as imap1.example.org"
		if ip := net.ParseIP(b.Public); ip != nil {
			hint = "write [" + b.Public + "]"
		}
		k.add(keyPath([]string{"backends", "servers", name, "public"}), hint, "%q is not valid as the host of a URL", b.Public)
	}
	listeners := []struct {
		key      string
		refers   bool
		only, of []string
	}{
		{"imap.referrals", c.IMAP.Referrals, c.IMAP.ReferralsOn, slices.Concat(c.IMAP.Listen, c.IMAP.ListenTLS)},
		{"sieve.referrals", c.Sieve.Referrals, c.Sieve.ReferralsOn, c.Sieve.Listen},
	}
	for _, l := range listeners {
		if l.refers && !public {
			k.add(l.key, "set backends.servers.NAME.public for those that clients reach", "has no effect: no backend has a public name")
		}
	}
	for i := from; i < len(k.problems); i++ {
		k.problems[i].Tolerated = true
	}
	for _, l := range listeners {
		for _, addr := range l.only {
			if !slices.Contains(l.of, addr) {
				k.add(l.key+"_on", "", "%q is not a listen address: want %s", addr, strings.Join(l.of, " or "))
			}
		}
	}
}
