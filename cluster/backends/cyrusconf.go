package backends

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

// agentMUPDATE is an agent's default mupdate.listen.
const agentMUPDATE = "127.0.0.1:3905"

// Values of client_timeout, in seconds. Cyrus (backend.c, backend_connect): it limits the connect to each address, and each
// read until the login has finished, but no command. It applies to connections to other backends too, as for XFER.
const (
	// directTimeout is the cost of a dead coordinator. It must still allow a backend to greet after 5 s, as it does when its
	// first name server is down (global.c, get_clienthost), and Cyrus counts in whole seconds (prot.c, prot_fill).
	directTimeout = "7"
	// agentTimeout covers the restart of an agent with a large map, while systemd holds its socket.
	agentTimeout = "30"
)

// writeCyrusConf adds the configuration that makes a Cyrus server the backend that the frontends expect.
func (r *Registry) writeCyrusConf(out *admin.BackendCredentials, given string, views []description) {
	v := r.host.State()
	frontend := description{Settings: describeSettings(&Settings{}, v, mbox.Server(out.Server))}
	if i := slices.IndexFunc(views, func(d description) bool { return d.Frontend }); i >= 0 {
		frontend = views[i]
	} else {
		out.Notes = append(out.Notes, "No frontend has responded. These lines assume that frontends log in as murder, and omit the namespace options.")
	}
	server, note := chooseMUPDATEServer(given, v.Setting(settingMUPDATEServer), anyMUPDATEServer(v, r.host.ID), hasAgents(v))
	if note != "" {
		out.Notes = append(out.Notes, note)
	}
	r.mu.Lock()
	mover := r.mover
	r.mu.Unlock()
	out.ImapdConf, out.CyrusConf = imapdConf(out, server, mover, frontend), cyrusConf(frontend)
	if frontend.value("tls") != "none" {
		out.Notes = append(out.Notes, "Unless the frontends trust its CA, run this when Cyrus is up: murderctl backend set "+out.Server+" --fetch-certificate")
	}
}

// MUPDATEHost returns the host name that an operator has given to all coordinators, or "". An agent's loopback address is none.
func (r *Registry) MUPDATEHost() string {
	host, local := mupdateHost(r.host.State().Setting(settingMUPDATEServer))
	if local {
		return ""
	}
	return host
}

// mupdateHost returns the host of a mupdate_server, and whether that is the backend's own.
func mupdateHost(server string) (host string, local bool) {
	host, _, _ = net.SplitHostPort(strings.TrimSuffix(server, "/tls"))
	return host, host == "localhost" || net.ParseIP(host).IsLoopback()
}

// chooseMUPDATEServer returns a new backend's mupdate_server, and what the operator must know about it. given is the value
// of --mupdate-server, and stored the one given last.
func chooseMUPDATEServer(given, stored, coordinator string, agents bool) (server, note string) {
	const needsAgent = "These lines need an agent on the backend's host: see docs/agents.md. For a backend without one, set mupdate_server " +
		"to a DNS name with the addresses of all coordinators, and client_timeout to " + directTimeout + "."
	server = cmp.Or(given, stored)
	_, local := mupdateHost(server)
	switch {
	case local:
		return server, needsAgent
	case agents && given == "":
		return agentMUPDATE, needsAgent
	case server != "":
		return server, ""
	}
	return coordinator, "mupdate_server names a single coordinator. For failover, run an agent on the backend (docs/agents.md), or change it " +
		"to a DNS name with the addresses of all coordinators; --mupdate-server stores that name for later backends."
}

func hasAgents(v *fsm.View) bool {
	for n := range v.Nodes {
		if n.Role == fsm.RoleAgent {
			return true
		}
	}
	return false
}

func clientTimeout(mupdateServer string) string {
	if _, local := mupdateHost(mupdateServer); local {
		return agentTimeout
	}
	return directTimeout
}

func anyMUPDATEServer(v *fsm.View, preferred string) (address string) {
	for n := range v.Nodes {
		if a := n.Services["mupdate"]; a != "" && n.Role == fsm.RoleCoordinator && (address == "" || n.ID == preferred) {
			address = a
		}
	}
	return cmp.Or(address, "localhost:3905")
}

func imapdConf(c *admin.BackendCredentials, mupdateServer, mover string, frontend description) string {
	var b strings.Builder
	set := func(key, value string) { fmt.Fprintf(&b, "%s: %s\n", key, value) }
	proxy := cmp.Or(frontend.Authname, "murder")
	set("servername", c.Server)
	set("mupdate_server", mupdateServer)
	set("mupdate_authname", c.Authname)
	set("mupdate_username", c.Authname)
	set("mupdate_password", c.Password)
	set("client_timeout", clientTimeout(mupdateServer))
	mover = cmp.Or(mover, proxy) // without move.authname, only the frontends' identity can move users
	set("admins", strings.Join(slices.Compact([]string{"cyrus", mover}), " "))
	set("proxyservers", proxy)
	set("lmtp_admins", proxy)
	set("proxy_authname", mover)
	set("allowallsubscribe", "yes") // users subscribe to mailboxes on other backends
	set("allowusermoves", "yes")
	if ns := frontend.Namespace; frontend.Frontend {
		yesNo := map[bool]string{true: "yes", false: "no"}
		set("altnamespace", yesNo[ns.Alt])
		set("unixhierarchysep", yesNo[!ns.Dot])
		if ns.Virtual {
			set("virtdomains", "userid")
		}
		for _, o := range [][3]string{{"defaultdomain", ns.DefaultDomain, ""}, {"userprefix", ns.UserPrefix, "Other Users"},
			{"sharedprefix", ns.SharedPrefix, "Shared Folders"}, {"altprefix", ns.AltPrefix, "Alt Folders"}, {"deletedprefix", ns.Deleted, "DELETED"}} {
			if key, value, cyrusDefault := o[0], o[1], o[2]; value != "" && value != cyrusDefault {
				set(key, value)
			}
		}
		if ns.CrossDomains {
			set("crossdomains", "yes")
		}
	}
	if frontend.value("tls") == "none" {
		set("allowplaintext", "yes")
		return b.String()
	}
	set("allowstarttls", "yes") // off by default from Cyrus 3.8.6, 3.10.2 and 3.12.1 on
	set("tls_server_cert", "/etc/cyrus/cert.pem")
	set("tls_server_key", "/etc/cyrus/key.pem")
	return b.String()
}

// cyrusConf has the push in EVENTS, where it runs at startup and then after its period, a year. In START it would stop
// Cyrus when no coordinator is up.
// Cyrus: masterconf_getsection reads only the first section of each name.
func cyrusConf(frontend description) string {
	implicit := ""
	if frontend.value("tls") == "implicit" {
		implicit = " -s"
	}
	return fmt.Sprintf(`SERVICES {
  imap        cmd="imapd%s -U 30" listen="%s" maxchild=1000
  pop3        cmd="pop3d%[1]s -U 30" listen="%[3]s" maxchild=200
  sieve       cmd="timsieved" listen="%s" maxchild=100
  lmtp        cmd="lmtpd" listen="%s" maxchild=100
}
EVENTS {
  murderpush  cmd="ctl_mboxlist -m" period=525600
}
`, implicit, frontend.value("imap"), frontend.value("pop3"), frontend.value("sieve"), frontend.value("lmtp"))
}
