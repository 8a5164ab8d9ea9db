package backends

import (
	"cmp"
	"slices"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

// cyrusServer describes the Cyrus server that the frontends expect under a name, without passwords or replication.
func (r *Registry) cyrusServer(name mbox.Server, given string, views []description) (s cyrusconf.Server, notes []string) {
	v := r.host.State()
	frontend := description{Settings: describeSettings(&Settings{}, v, name)}
	if i := slices.IndexFunc(views, func(d description) bool { return d.Frontend }); i >= 0 {
		frontend = views[i]
		s.Namespace = &frontend.Namespace
	} else {
		notes = append(notes, "No frontend has responded. These lines assume that frontends log in as murder, and omit the namespace options.")
	}
	server, note := chooseMUPDATEServer(given, v.Setting(settingMUPDATEServer), anyMUPDATEServer(v, r.host.ID), hasAgents(v))
	if note != "" {
		notes = append(notes, note)
	}

	s.Name, s.MUPDATEServer = string(name), server
	s.Proxy.Name, s.TLS.Mode = frontend.Authname, frontend.value("tls")
	s.Listen = cyrusconf.Listen{IMAP: frontend.value("imap"), POP3: frontend.value("pop3"), Sieve: frontend.value("sieve"), LMTP: frontend.value("lmtp")}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.Admin.Name = r.mover
	return s, notes
}

// writeCyrusConf adds the lines that backend add prints.
func (r *Registry) writeCyrusConf(out *admin.BackendCredentials, given string, views []description) {
	s, notes := r.cyrusServer(mbox.Server(out.Server), given, views)
	s.MUPDATE = cyrusconf.Login{Name: out.Authname, Password: out.Password}
	notes = append(notes, protectFolderNames(&s, views))
	s.PushOnce = true // scripts that use this output install no third file
	entries := slices.DeleteFunc(s.Entries(), func(e cyrusconf.Entry) bool { return e.Stock })
	out.ImapdConf, out.CyrusConf = cyrusconf.RenderOptions(s.Options()), cyrusconf.RenderEntries(entries)

	out.Notes = append(out.Notes, notes...)
	if s.TLS.Mode != cyrusconf.TLSNone {
		out.Notes = append(out.Notes, "Unless the frontends trust its CA, run this when Cyrus is up: murderctl backend set "+out.Server+" --fetch-certificate")
	}
}

// MUPDATEHost returns the host name that an operator has given to all coordinators, or "". An agent's loopback address is none.
func (r *Registry) MUPDATEHost() string {
	host, local := cyrusconf.MUPDATEHost(r.host.State().Setting(settingMUPDATEServer))
	if local {
		return ""
	}
	return host
}

// chooseMUPDATEServer returns a new backend's mupdate_server, and what the operator must know about it. given is the value
// of --mupdate-server, and stored the one given last.
func chooseMUPDATEServer(given, stored, coordinator string, agents bool) (server, note string) {
	const needsAgent = "These lines need an agent on the backend's host: see docs/reference/backend-manual-setup.md#install-an-agent. For a backend without one, set mupdate_server " +
		"to a DNS name with the addresses of all coordinators, and client_timeout to " + cyrusconf.DirectTimeout + "."
	server = cmp.Or(given, stored)
	_, local := cyrusconf.MUPDATEHost(server)
	switch {
	case local:
		return server, needsAgent
	case agents && given == "":
		return cyrusconf.AgentMUPDATE, needsAgent
	case server != "":
		return server, ""
	}
	return coordinator, "mupdate_server names a single coordinator. For failover, run an agent on the backend (docs/reference/backend-manual-setup.md#install-an-agent), or change it " +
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

func anyMUPDATEServer(v *fsm.View, preferred string) (address string) {
	for n := range v.Nodes {
		if a := n.Services["mupdate"]; a != "" && n.Role == fsm.RoleCoordinator && (address == "" || n.ID == preferred) {
			address = a
		}
	}
	return cmp.Or(address, "localhost:3905")
}
