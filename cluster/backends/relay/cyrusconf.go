package relay

import (
	"fmt"
	"net"
	"strconv"
	"strings"

	"murder/internal/csync"
	"murder/internal/mbox"
)

// Lines are what a backend and its replica both need to replicate through the relay.
type Lines struct {
	ImapdConf string   `json:"imapd_conf"`
	CyrusConf string   `json:"cyrus_conf"`
	Notes     []string `json:"notes,omitempty"`
}

// Lines returns the configuration of a pair. Cyrus's sync_timeout applies when a coordinator hangs, and must outlast
// replication.timeout.
func (s *Service) Lines(backend, replica mbox.Server) (l Lines) {
	v := s.host.State()
	host, port := "COORDINATORS", strconv.Itoa(csync.DefaultPort)
	nodes := relays(v)
	if len(nodes) == 0 {
		l.Notes = append(l.Notes, `No coordinator relays replication yet: set replication.listen = [":2005"] on each, and restart them.`)
	} else if h, p, err := net.SplitHostPort(nodes[0].Services["csync"]); err == nil {
		host, port = h, p
	}
	if shared := s.cfg.Backends.MUPDATEHost(); shared != "" {
		host = shared
	} else if len(nodes) != 1 {
		l.Notes = append(l.Notes, "Change sync_host to a DNS name with the addresses of all coordinators.")
	}
	l.ImapdConf = fmt.Sprintf(`sync_log: yes
sync_host: %s
sync_port: %s
sync_try_imap: no
sync_authname: MUPDATE_AUTHNAME
sync_password: MUPDATE_PASSWORD
sync_repeat_interval: 0
sync_reconnect_maxwait: 1
sync_timeout: %d
`, host, port, 2*int(s.cfg.Timeout().Seconds()))
	l.CyrusConf = fmt.Sprintf(`SERVICES {
  csync       cmd="sync_server" listen="%d"
}
DAEMON {
  syncclient  cmd="sync_client -R -L"
}
`, s.cfg.Port(replica))
	l.Notes = append(l.Notes, "sync_authname and sync_password are each server's own mupdate_authname and mupdate_password.",
		"If cyrus.conf has one of these sections, add the line to it: Cyrus ignores a second section of the same name.") // masterconf.c, masterconf_getsection
	if port := s.cfg.Port(backend); port != s.cfg.Port(replica) {
		l.Notes = append(l.Notes, fmt.Sprintf("On %s, sync_server listens on port %d.", backend, port))
	}
	return l
}

func (l Lines) String() string {
	return fmt.Sprintf("# imapd.conf\n%s\n# cyrus.conf\n%s\n%s", l.ImapdConf, l.CyrusConf, strings.Join(l.Notes, "\n"))
}
