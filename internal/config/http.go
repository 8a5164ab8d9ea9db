package config

// HTTP is the frontend for CalDAV, CardDAV and JMAP.
type HTTP struct {
	Listen         []string `toml:"listen" doc:"Addresses without TLS. Passwords are accepted there only from loopback, or with users.allow_plaintext. Default: none."`
	ListenTLS      []string `toml:"listen_tls" doc:"Addresses for HTTPS. Default: none."`
	Proxies        []string `toml:"proxies" doc:"Addresses or networks of [load balancers](../guides/load-balancers.md), which must send a PROXY header."`
	Anonymous      bool     `toml:"anonymous" doc:"Let clients without a password read the calendars and address books whose ACL admits anyone."`
	MaxConnections int      `toml:"max_connections" doc:"Maximum concurrent client connections."`
	MaxPerAddress  int      `toml:"max_per_address" doc:"Maximum connections per address; 0 for no limit. Cyrus: maxlogins_per_host."`
	MaxPerUser     int      `toml:"max_per_user" doc:"Concurrent requests of one user; 0 for no limit. Cyrus: maxlogins_per_user."`
	IdleTimeout    Duration `toml:"idle_timeout" doc:"How long a connection may be idle between requests, and how long a client or backend may stall during one. Cyrus: httptimeout."`
}
