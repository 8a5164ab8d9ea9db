package config

// HTTP is the frontend for CalDAV, CardDAV and JMAP.
type HTTP struct {
	Listen         []string `toml:"listen" doc:"Addresses without TLS. Passwords are accepted there only from loopback, or with users.allow_plaintext. Default: none."`
	ListenTLS      []string `toml:"listen_tls" doc:"Addresses for HTTPS. Default: none."`
	Proxies        []string `toml:"proxies" doc:"Load balancers, by address or prefix. Connections from there must begin with a PROXY header (haproxy: send-proxy-v2; [others](operations.md#load-balancers)), and count as coming from the client that it names."`
	MaxConnections int      `toml:"max_connections" doc:"Client connections at a time."`
	MaxPerAddress  int      `toml:"max_per_address" doc:"Connections from one address; 0 for no limit. Cyrus: maxlogins_per_host."`
	MaxPerUser     int      `toml:"max_per_user" doc:"Concurrent requests of one user; 0 for no limit. Cyrus: maxlogins_per_user."`
	IdleTimeout    Duration `toml:"idle_timeout" doc:"How long a connection may be idle between requests, and how long a client or backend may stall during one. Cyrus: httptimeout."`
}
