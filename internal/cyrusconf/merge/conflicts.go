package merge

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"murder/internal/cyrusconf"
)

// checkMembership refuses a server that has another name or belongs to another Murder.
func (m *merger) checkMembership() {
	const migrate = "To replace a Cyrus Murder, follow docs/guides/migration.md"
	mupdate := m.wanted("mupdate_server")
	for _, in := range m.storeScopes() {
		if have := m.value(in, "servername"); have != "" && !strings.EqualFold(have, m.want.Name) {
			m.refuseOption(in, "servername", fmt.Sprintf("this server is named %q, but would join as %q", have, m.want.Name),
				"Create a token for its present name. Change the line only if the server is in no Murder; accounts in sasldb have the name as their realm")
		}
		if have := m.value(in, "mupdate_server"); have != "" && !sameAddress(have, mupdate) {
			m.refuseOption(in, "mupdate_server", fmt.Sprintf("this server already belongs to the Murder at %q", have),
				migrate+". If that address is this cluster, follow docs/reference/backend-manual-setup.md#add-agents-to-a-running-site")
		}
		if have := m.value(in, "mupdate_config"); have != "" && have != "standard" {
			m.refuseOption(in, "mupdate_config", fmt.Sprintf(`a joining backend must be "standard", not %q`, have),
				migrate+". If the server was never in one, remove the line")
		}
		for _, name := range []string{"mupdate_realm", "proxy_realm", "sync_realm", "force_sasl_client_mech"} {
			if o := m.lookup(in, name); o != nil && m.value(in, name) != m.wanted(name) {
				m.note("%s:%d: %s also applies to this server's logins at the cluster. Remove it if they fail.", o.File, o.Line, o.Key)
			}
		}
	}

	agent := filter([]address{parseAddress(mupdate), parseAddress(net.JoinHostPort(m.wanted("sync_host"), m.wanted("sync_port")))},
		func(a address) bool { return !a.public() })
	for _, e := range m.entries {
		switch {
		case e.Program == "mupdate" && m.sameStore(e):
			m.refuseEntry(e, "this server is the master or a frontend of a Cyrus Murder", migrate+". If nothing uses the service, remove it")
		case e.Line > 0 && slices.ContainsFunc(agent, e.address().overlaps):
			m.refuseEntry(e, fmt.Sprintf("the agent needs port %d", e.address().port), "Move this service and its clients to another port")
		}
	}
}

func sameAddress(a, b string) bool {
	return a == b || parseAddress(a).port != 0 && parseAddress(a) == parseAddress(b)
}

// hasOwnReplica reports whether a sync_client names a server or a channel.
func hasOwnReplica(e *entry) bool { return e.has("S") || e.has("n") }

// checkReplication refuses replication that bypasses the relay, where a failed server could overwrite its successor.
func (m *merger) checkReplication() {
	const remedy = "To keep that, add the server by hand (docs/reference/backend-manual-setup.md#direct-replication). " +
		"Otherwise let the replica catch up, and then remove the sync_ options and entries"

	for _, in := range m.storeScopes() {
		relayed := m.member && m.value(in, "sync_authname") == m.wanted("mupdate_authname")
		target := net.JoinHostPort(m.value(in, "sync_host"), m.value(in, "sync_port"))
		relay := net.JoinHostPort(cmp.Or(m.wanted("sync_host"), cyrusconf.AgentSyncHost), cmp.Or(m.wanted("sync_port"), cyrusconf.AgentSyncPort))

		for _, o := range m.options(in.conf) {
			if strings.HasSuffix(o.Key, "_sync_host") || o.Key == "sync_host" && !(relayed && sameAddress(target, relay)) {
				m.refuseOption(in, o.Key, fmt.Sprintf("this server replicates to %q, and not through its agent", o.Value), remedy)
			}
		}
	}

	for _, e := range filter(m.running("sync_client"), hasOwnReplica) {
		m.refuseEntry(e, "this entry replicates to its own server or channel", remedy)
	}
	for _, e := range m.running("sync_server") {
		if e.Line > 0 && m.host.HasMail && !m.member {
			m.refuseEntry(e, "this server accepts replication, so its mailboxes may be copies of another server's",
				"Remove this entry only if no server replicates to it. Otherwise see docs/reference/backend-manual-setup.md#direct-replication")
		}
	}
}

func (m *merger) checkPartition() {
	names := strings.Join(slices.Sorted(maps.Keys(m.Partitions())), ", ")
	for _, in := range m.scopesOf("defaultpartition") {
		switch name := strings.ToLower(m.value(in, "defaultpartition")); {
		case name == "":
			m.refuseOption(in, "defaultpartition", "it is not set, so Cyrus can give new mailboxes the same unique ID",
				"Set it to the partition for new users (this server has: "+cmp.Or(names, "none")+")")
		case m.lookup(in, "partition-"+name) == nil:
			m.refuseOption(in, "defaultpartition", fmt.Sprintf("there is no partition %q", name),
				"Set it to an existing partition (this server has: "+cmp.Or(names, "none")+")")
		}
	}
}

func (m *merger) checkTLS() {
	for _, s := range m.serving {
		if m.want.TLS.Mode != cyrusconf.TLSNone {
			m.checkCertificate(s.entry)
			continue
		}

		const problem, remedy = "this server requires encryption, but the frontends do not use it", "Turn on TLS in the frontends' backends section"
		if m.enabled(s.scope(), "tls_required") {
			m.refuseOption(s.scope(), "tls_required", problem, remedy)
		}
		if layer := m.value(s.scope(), "sasl_minimum_layer"); layer != "" && layer != "0" {
			m.refuseOption(s.scope(), "sasl_minimum_layer", problem, remedy)
		}
		if !m.enabled(s.scope(), "allowplaintext") {
			m.note("This server will accept passwords over unencrypted connections, because the frontends do not use TLS.")
		}
	}
}

func (m *merger) checkCertificate(e *entry) {
	in := e.scope()
	for _, pair := range [][2]string{{"tls_server_cert", "tls_server_key"}, {"tls_server_key", "tls_server_cert"}} {
		name, other := pair[0], pair[1]
		switch have := m.value(in, name); {
		case strings.EqualFold(have, "disabled"): // tls.c, tls_enabled
			m.refuseOption(in, name, "TLS is turned off, but the frontends require it", "Remove the line, or name a file")
		case have != "" && m.value(in, other) == "":
			m.refuseOption(in, name, other+" is missing", "Set both options, or remove this one to get a new certificate")
		}
	}

	if cert := m.value(in, "tls_server_cert"); cert != "" && cert != m.wanted("tls_server_cert") {
		m.note("Service %s has its own certificate, %q. The cluster must trust that one too.", e.Name, cert)
	}
	if m.enabled(in, "tls_require_cert") || m.value(in, "tls_client_certs") == "require" {
		m.note("This server requires client certificates. Frontends, coordinators and other backends cannot log in without one.")
	}
}
