package config

import (
	"net"
	"net/netip"
	"strings"
)

// Migration is the MUPDATE master of a Cyrus Murder that is being taken over.
type Migration struct {
	Master         string   `toml:"master" doc:"The old master's own address, host or host:port. Do not use the name that backends use, which will point to this cluster. Empty: no migration. Remove it after murderctl migrate finalize."`
	Frontends      []string `toml:"frontends" doc:"The Cyrus frontends, by name or source address. Those that do not follow this cluster yet are reported by murderctl migrate status and doctor, and block murderctl migrate finalize."`
	Authname       string   `toml:"authname" doc:"Login at the old master, one of its admins. Cyrus: mupdate_authname."`
	PasswordFile   string   `toml:"password_file" doc:"File that holds its password."`
	Password       string   `toml:"password" doc:"Its password, for test setups only (node.development)."`
	Mechs          []string `toml:"mechs" doc:"SASL mechanisms in order of preference. Default: SCRAM, and PLAIN over TLS."`
	AllowPlaintext bool     `toml:"allow_plaintext" doc:"Allow sending the password without TLS."`
	TLS            string   `toml:"tls" doc:"none, or implicit for a TLS tunnel (stunnel) in front of the old master. STARTTLS is not supported, because it can crash a Cyrus master."`
	CAFile         string   `toml:"ca_file" doc:"CA certificates that verify the tunnel. Default: the system's."`
}

func (c *Config) validateMigration(k *checker) {
	m := &c.Migration
	k.oneOf("migration.tls", m.TLS, "none", "implicit")
	k.secret("migration", m.PasswordFile, m.Password, c.Node.Development)
	k.readable("migration.ca_file", m.CAFile)
	for _, mech := range m.Mechs {
		k.oneOf("migration.mechs", strings.ToUpper(mech), "SCRAM-SHA-256", "SCRAM-SHA-1", "PLAIN")
	}
	for _, f := range m.Frontends {
		if _, err := netip.ParseAddr(f); err != nil && (f == "" || strings.ContainsAny(f, ":/ ")) {
			k.add("migration.frontends", "", "%q is neither a host name nor an address", f)
		}
	}
	if m.Master == "" {
		return
	}
	if _, _, err := net.SplitHostPort(m.Master); err == nil {
		k.address("migration.master", m.Master, false)
	} else if strings.ContainsAny(m.Master, "/ ") {
		k.add("migration.master", "", "%q is not an address: want \"host\" or \"host:port\"", m.Master)
	}
	if !c.Votes() {
		k.add("migration.master", "only coordinators connect to the old master: remove it here", "a node of role %s does not use it", c.Node.Role)
	}
	if m.Authname == "" {
		k.add("migration.authname", "specify one of the admins in the old master's imapd.conf, such as a backend's mupdate_authname", "is not set")
	}
	if m.PasswordFile == "" && m.Password == "" {
		k.add("migration.password_file", "specify a file that contains the password", "is not set")
	}
}
