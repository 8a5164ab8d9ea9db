package config

// Replication is the relay through which backends replicate to their replicas.
type Replication struct {
	Listen         []string `toml:"listen" doc:"Addresses for the backends' sync_client, usually [\":2005\"] on a coordinator, which offers STARTTLS with the certificate of the tls section or a generated one, and [\"127.0.0.1:2006\"] on an agent, which needs none."`
	AllowPlaintext bool     `toml:"allow_plaintext" doc:"Let backends replicate without TLS. They then never use it."`
	MaxConnections int      `toml:"max_connections" doc:"Maximum concurrent connections. With sync_rightnow_channel, each Cyrus process that has changed a mailbox within 30 seconds has one."`
	Timeout        Duration `toml:"timeout" doc:"How long a replica that still accepts logins may take for one command; at least 30 minutes on a connection that copies a large folder. One that accepts none is disconnected after 9 seconds, plus the time of its last login."`
}

func defaultReplication() Replication { return Replication{MaxConnections: 4096, Timeout: seconds(60)} }

func (c *Config) validateReplication(k *checker) {
	r := &c.Replication
	k.addresses("replication.listen", r.Listen, false)
	k.atLeast("replication.max_connections", r.MaxConnections, 1)
	k.longEnough("replication.timeout", r.Timeout)
	if len(r.Listen) > 0 && c.Node.Role != Agent && !c.Votes() {
		k.add("replication.listen", "remove it", "only coordinators and agents relay replication")
	}
}
