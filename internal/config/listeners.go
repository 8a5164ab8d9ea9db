package config

import (
	"net"
	"slices"
	"strings"
)

// Listener is a key that holds the addresses of a protocol.
type Listener struct {
	Key       string // such as imap.listen_tls
	Addrs     *[]string
	TLS       bool   // connections start with a TLS handshake
	Login     bool   // TCP only, and clients send passwords, so it needs a certificate
	Advertise string // the service name under which other nodes see the address, "" for none
}

// Protocol returns the section of the key.
func (l Listener) Protocol() string {
	protocol, _, _ := strings.Cut(l.Key, ".")
	return protocol
}

// Listeners returns the listener keys of all protocols. Validation and the daemon both work from this table.
func (c *Config) Listeners() []Listener {
	return []Listener{
		{Key: "mupdate.listen", Addrs: &c.MUPDATE.Listen, Advertise: "mupdate"},
		{Key: "mupdate.listen_tls", Addrs: &c.MUPDATE.ListenTLS, TLS: true},
		{Key: "replication.listen", Addrs: &c.Replication.Listen, Advertise: "csync"},
		{Key: "imap.listen", Addrs: &c.IMAP.Listen, Login: true, Advertise: "imap"},
		{Key: "imap.listen_tls", Addrs: &c.IMAP.ListenTLS, Login: true, TLS: true, Advertise: "imaps"},
		{Key: "pop3.listen", Addrs: &c.POP3.Listen, Login: true, Advertise: "pop3"},
		{Key: "pop3.listen_tls", Addrs: &c.POP3.ListenTLS, Login: true, TLS: true},
		{Key: "sieve.listen", Addrs: &c.Sieve.Listen, Login: true, Advertise: "sieve"},
		{Key: "nntp.listen", Addrs: &c.NNTP.Listen, Login: true, Advertise: "nntp"},
		{Key: "nntp.listen_tls", Addrs: &c.NNTP.ListenTLS, Login: true, TLS: true},
		{Key: "http.listen", Addrs: &c.HTTP.Listen, Login: true},
		{Key: "http.listen_tls", Addrs: &c.HTTP.ListenTLS, Login: true, TLS: true},
		{Key: "lmtp.listen", Addrs: &c.LMTP.Listen, Advertise: "lmtp"},
		{Key: "lmtp.listen_trusted", Addrs: &c.LMTP.ListenTrusted},
		{Key: "lmtp.listen_tls", Addrs: &c.LMTP.ListenTLS, Login: true, TLS: true},
		{Key: "socketmap.listen", Addrs: &c.Socketmap.Listen, Advertise: "socketmap"},
		{Key: "smtp_auth.socket", Addrs: new(c.SMTPAuth.Addrs())}, // a copy: the key is one path
	}
}

// Proxies returns the addresses of the load balancers, by protocol.
func (c *Config) Proxies() map[string][]string {
	return map[string][]string{"mupdate": c.MUPDATE.Proxies, "imap": c.IMAP.Proxies, "pop3": c.POP3.Proxies, "sieve": c.Sieve.Proxies,
		"nntp": c.NNTP.Proxies, "http": c.HTTP.Proxies, "lmtp": c.LMTP.Proxies}
}

// Listens reports whether a protocol is configured to listen anywhere.
func (c *Config) Listens(protocol string) bool {
	return protocol == "socketmap" && len(c.Socketmap.Tables) > 0 ||
		protocol == "smtp" && c.Listens("smtp_auth") || // as its logins call it
		slices.ContainsFunc(c.Listeners(), func(l Listener) bool { return l.Protocol() == protocol && len(*l.Addrs) > 0 })
}

// validateFrontendListeners checks that the role and the certificate allow the listeners of the mail protocols.
func (c *Config) validateFrontendListeners(k *checker) {
	for _, l := range c.Listeners() {
		if !l.Login {
			continue
		}
		k.addresses(l.Key, *l.Addrs, false)
		if c.TLS.CertFile != "" || len(*l.Addrs) == 0 {
			continue
		}
		reachable := slices.ContainsFunc(*l.Addrs, func(a string) bool { return !Loopback(a) })
		switch {
		case l.TLS:
			k.add(l.Key, "set tls.cert_file and tls.key_file, or "+l.Key+" = []", "needs a certificate")
		case reachable && !c.Users.AllowPlaintext:
			k.add(l.Key, "set tls.cert_file and tls.key_file, or "+l.Key+" = []", "no user could log in without a certificate")
		}
	}
	for _, l := range c.Listeners() {
		if !c.Serves() && l.Protocol() != "mupdate" && l.Protocol() != "replication" && len(*l.Addrs) > 0 {
			k.add(l.Key, "set node.role to \"frontend\" or \"both\"", "a node of role %s has no mail frontends", c.Node.Role)
		}
	}
}

// covers reports whether who listens on an address hears all that comes to another one.
func covers(addr, other string) bool {
	if addr == other {
		return true
	}
	host, port, err := net.SplitHostPort(addr)
	_, otherPort, otherErr := net.SplitHostPort(other)
	if err != nil || otherErr != nil || port != otherPort || port == "0" {
		return false
	}
	return host == "" || net.ParseIP(host).IsUnspecified()
}

// validateListeners finds ports that are taken by this very configuration, which the system reports as another program.
func (c *Config) validateListeners(k *checker) {
	type place struct{ key, addr string }
	var taken []place
	own := []Listener{{Key: "cluster.listen", Addrs: &[]string{c.Cluster.Listen}}, {Key: "admin.listen", Addrs: &[]string{c.Admin.Listen}}}
	if !c.Console.Optional() {
		own = append(own, Listener{Key: "console.listen", Addrs: &c.Console.Listen})
	}
	for _, l := range append(own, c.Listeners()...) {
		for _, addr := range *l.Addrs {
			i := slices.IndexFunc(taken, func(p place) bool { return addr != "" && (covers(p.addr, addr) || covers(addr, p.addr)) })
			if i >= 0 {
				k.add(l.Key, "remove one of them, or give it another port", "%q and %q of %s are the same port", addr, taken[i].addr, taken[i].key)
				k.problems[len(k.problems)-1].Tolerated = true // the system has the last word
			}
			taken = append(taken, place{l.Key, addr})
		}
	}
}
