package relay

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"

	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

// Lines are what a backend and its replica both need to replicate through the relay.
type Lines struct {
	ImapdConf string   `json:"imapd_conf"`
	CyrusConf string   `json:"cyrus_conf"`
	Sysctl    string   `json:"sysctl,omitempty"`
	Notes     []string `json:"notes,omitempty"`
}

// Replication returns the settings of a server whose agent listens on the default address.
func (s *Service) Replication() *cyrusconf.Replication {
	return &cyrusconf.Replication{TimeoutSeconds: int(2 * s.cfg.Timeout().Seconds())}
}

// Lines returns the configuration of a pair.
//
// The lines use agents if the site has any, unless the caller knows that this pair is agentless.
func (s *Service) Lines(backend, replica mbox.Server, agentless bool) Lines {
	return s.lines(s.host.State(), s.cfg.Backends.MUPDATEHost(), backend, replica, agentless)
}

func (s *Service) lines(v *fsm.View, sharedHost string, backend, replica mbox.Server, agentless bool) (l Lines) {
	if len(relays(v)) == 0 {
		l.Notes = append(l.Notes, `No coordinator relays replication yet: set replication.listen = [":2005"] on each, and restart them.`)
	}

	server := cyrusconf.Server{
		MUPDATE:     cyrusconf.Login{Name: "MUPDATE_AUTHNAME", Password: "MUPDATE_PASSWORD"},
		Listen:      cyrusconf.Listen{Sync: strconv.Itoa(s.cfg.Port(replica))},
		Replication: s.Replication(),
	}
	r := server.Replication
	host, port, viaAgent := agentAddress(v)
	r.Agentless = agentless || !viaAgent
	if r.Agentless {
		r.Host, r.Port = l.coordinatorAddress(v, sharedHost)
		l.Notes = append(l.Notes, "Put the sysctl line into /etc/sysctl.d/murder.conf and run sysctl --system, or a dead coordinator stops replication for 15 minutes.",
			"A hung coordinator still stops it. Agents prevent that, and need no sysctl: see docs/guides/backends.md#agents.")
	} else {
		r.Host, r.Port = host, port
		l.Notes = append(l.Notes, fmt.Sprintf(`Both servers need an agent with replication.listen = [%q]. Otherwise see docs/reference/backend-manual-setup.md#replication-without-agents.`,
			net.JoinHostPort(host, port)))
	}

	l.ImapdConf = cyrusconf.RenderOptions(server.ReplicationOptions())
	l.CyrusConf = cyrusconf.RenderEntries(server.ReplicationEntries())
	l.Sysctl = server.Sysctl()
	l.Notes = append(l.Notes, "sync_authname and sync_password are each server's own mupdate_authname and mupdate_password.",
		`If imapd.conf sets sync_log_channels, add "" to its list, as in: sync_log_channels: "" squatter`,
		"If cyrus.conf has one of these sections, add the line to it: Cyrus ignores a second section of the same name.") // masterconf.c, masterconf_getsection
	if port := s.cfg.Port(backend); port != s.cfg.Port(replica) {
		l.Notes = append(l.Notes, fmt.Sprintf("On %s, sync_server listens on port %d.", backend, port))
	}
	return l
}

// agentAddress returns where the agents listen, if any of them forwards replication.
func agentAddress(v *fsm.View) (host, port string, ok bool) {
	for n := range v.Nodes {
		host, port, err := net.SplitHostPort(n.Services["csync"])
		if n.Role != fsm.RoleAgent || err != nil {
			continue
		}
		if host == "::1" { // sync_host cannot have a colon (backend.c, backend_connect)
			host = "localhost"
		} else if !net.ParseIP(host).IsLoopback() {
			host = "127.0.0.1"
		}
		return host, port, true
	}
	return "", "", false
}

// coordinatorAddress prefers the name that all coordinators share, and adds a note if there is none.
func (l *Lines) coordinatorAddress(v *fsm.View, shared string) (host, port string) {
	nodes := relays(v)
	if len(nodes) > 0 {
		host, port, _ = net.SplitHostPort(nodes[0].Services["csync"])
	}
	if shared == "" && len(nodes) != 1 {
		l.Notes = append(l.Notes, "Change sync_host to a DNS name with the addresses of all coordinators.")
	}
	return cmp.Or(shared, host, "COORDINATORS"), cmp.Or(port, strconv.Itoa(csync.DefaultPort))
}

func (l Lines) String() string {
	text := fmt.Sprintf("# imapd.conf\n%s\n# cyrus.conf\n%s\n", l.ImapdConf, l.CyrusConf)
	if l.Sysctl != "" {
		text += "# sysctl.conf\n" + l.Sysctl + "\n"
	}
	return text + strings.Join(l.Notes, "\n")
}
