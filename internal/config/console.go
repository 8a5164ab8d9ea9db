package config

import (
	"net"
	"slices"
	"strings"
)

const defaultConsole = "127.0.0.1:7405"

// Console is the web console.
type Console struct {
	Listen    []string `toml:"listen" doc:"Addresses of the console: HTTP on loopback, elsewhere HTTPS with the certificate in [tls]. If the default address is in use, the node starts without a console. [] for none."`
	Hostnames []string `toml:"hostnames" doc:"DNS names at which browsers reach the console. Requests for other names are refused, here and below /v1/ on admin.listen; localhost and the listener's IP address always work. The first name is used in login links."`
	Actions   bool     `toml:"actions" doc:"Let administrators disconnect sessions, drain nodes, transfer leadership and do help-desk work in the console."`
	Readers   []string `toml:"readers" doc:"Users, or group:NAME, who may view the whole site in the console without being administrators."`
	HelpDesk  []string `toml:"helpdesk" doc:"Users, or group:NAME, who may view the whole site, lock and unlock ordinary users and, on a coordinator, restore mailboxes and messages, and set quotas. It does not need actions."`
}

// Optional reports whether the node starts even if it cannot listen. Configurations from before the console have the
// default address, and their hosts may use its port for something else.
func (c *Console) Optional() bool { return slices.Equal(c.Listen, []string{defaultConsole}) }

// ConsoleAddrs returns where the console listens. The default address yields to any other listener of the node.
func (c *Config) ConsoleAddrs() []string {
	others := []string{c.Cluster.Listen, c.Gossip.Listen, c.Admin.Listen}
	for _, l := range c.Listeners() {
		others = append(others, *l.Addrs...)
	}
	for _, table := range c.Socketmap.Tables {
		others = append(others, table.Listen...)
	}
	samePort := func(addr string) bool {
		return strings.HasSuffix(addr, defaultConsole[strings.IndexByte(defaultConsole, ':'):])
	}
	if c.Console.Optional() && slices.ContainsFunc(others, samePort) {
		return nil
	}
	return c.Console.Listen
}

func (c *Config) validateConsole(k *checker) {
	before := len(k.problems)
	k.addresses("console.listen", c.Console.Listen, false)
	if len(k.problems) == before && c.TLS.CertFile == "" && slices.ContainsFunc(c.Console.Listen, func(a string) bool { return !Loopback(a) }) {
		k.add("console.listen", "set tls.cert_file and tls.key_file, or listen on 127.0.0.1 and use an SSH tunnel", "needs a certificate for an address that is not loopback")
	}
	for _, name := range c.Console.Hostnames {
		if name == "" || net.ParseIP(name) == nil && strings.ContainsAny(name, ":/* ") {
			k.add("console.hostnames", "write it like mail.example.org, without a scheme or port", "%q is not a host name", name)
		}
	}
}
