package relay

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"

	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/mbox"
)

// Lines are what a backend and its replica both need to replicate through the relay.
type Lines struct {
	ImapdConf string   `json:"imapd_conf"`
	CyrusConf string   `json:"cyrus_conf"`
	Sysctl    string   `json:"sysctl,omitempty"`
	Notes     []string `json:"notes,omitempty"`
}

// Without an agent, only the kernel can tell a dead coordinator from a slow command. Cyrus's sync_timeout counts from the last
// byte that was read, and does not apply to a write (prot.c, prot_fill). Keepalives cover the wait for a response, and
// tcp_retries2 unacknowledged data; each gives up after about 13 seconds (tcp(7)).
const (
	deadHostOptions = `sync_client_client_timeout: 3
tcp_keepalive: yes
tcp_keepalive_idle: 4
tcp_keepalive_intvl: 2
tcp_keepalive_cnt: 4
`
	deadHostSysctl = "net.ipv4.tcp_retries2 = 5\n"
)

// Lines returns the configuration of a pair. Cyrus's sync_timeout limits a synchronously replicated delivery, and must outlast
// replication.timeout. An option that begins with the name of a program or service applies only to that (libconfig.c,
// config_read_file), which gives large folders more time.
//
// The lines use agents if the site has any, unless the caller knows that this pair is agentless.
func (s *Service) Lines(backend, replica mbox.Server, agentless bool) Lines {
	return s.lines(s.host.State(), s.cfg.Backends.MUPDATEHost(), backend, replica, agentless)
}

func (s *Service) lines(v *fsm.View, sharedHost string, backend, replica mbox.Server, agentless bool) (l Lines) {
	if len(relays(v)) == 0 {
		l.Notes = append(l.Notes, `No coordinator relays replication yet: set replication.listen = [":2005"] on each, and restart them.`)
	}

	host, port, viaAgent := agentAddress(v)
	viaAgent = viaAgent && !agentless
	if viaAgent {
		l.Notes = append(l.Notes, fmt.Sprintf(`Both servers need an agent with replication.listen = [%q]. Otherwise see "Without agents" in docs/replicas.md.`,
			net.JoinHostPort(host, port)))
	} else {
		host, port = l.coordinatorAddress(v, sharedHost)
	}

	timeout := 2 * s.cfg.Timeout()
	l.ImapdConf = fmt.Sprintf(`sync_log: yes
sync_host: %s
sync_port: %s
sync_try_imap: no
sync_authname: MUPDATE_AUTHNAME
sync_password: MUPDATE_PASSWORD
sync_repeat_interval: 0
sync_reconnect_maxwait: 1
sync_timeout: %d
sync_client_sync_timeout: %d
csync_sync_timeout: %[4]d
`, host, port, int(timeout.Seconds()), int(max(timeout, bulkTimeout).Seconds()))
	if !viaAgent {
		l.ImapdConf += deadHostOptions
		l.Sysctl = deadHostSysctl
		l.Notes = append(l.Notes, "Put the sysctl line into /etc/sysctl.d/murder.conf and run sysctl --system, or a dead coordinator stops replication for 15 minutes.",
			"A hung coordinator still stops it. Agents prevent that, and need no sysctl: see docs/agents.md.")
	}

	l.CyrusConf = fmt.Sprintf(`SERVICES {
  csync       cmd="sync_server" listen="%d"
}
DAEMON {
  syncclient  cmd="sync_client -R -L"
}
`, s.cfg.Port(replica))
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
