package merge

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
)

// service is an entry that the cluster connects to.
type service struct {
	*entry
	role string // its name in package cyrusconf
}

type address struct {
	host string // empty for all addresses
	port int    // 0 unless it is a TCP port
}

func parseAddress(listen string) address {
	host, name := syntax.SplitListen(listen)
	port, err := net.LookupPort("tcp", name)
	if err != nil {
		return address{}
	}
	if strings.EqualFold(host, "localhost") {
		host = "127.0.0.1"
	}
	return address{strings.ToLower(host), port}
}

func (e *entry) address() address {
	if e.section != cyrusconf.Services || strings.HasPrefix(e.Params["proto"], "udp") {
		return address{}
	}
	return parseAddress(e.Params["listen"])
}

func (a address) public() bool {
	local := net.ParseIP(a.host).IsLoopback() || strings.HasPrefix(a.host, "localhost") || a.host == "ip6-localhost" || a.host == "ip6-loopback"
	return a.port != 0 && !local
}

func (a address) overlaps(b address) bool {
	return a.port != 0 && a.port == b.port && (a.host == "" || b.host == "" || a.host == b.host)
}

// mergeService finds a service by its port, because sites choose their own names.
func (m *merger) mergeService(w cyrusconf.Entry) {
	at := parseAddress(w.Listen)
	onPort := filter(m.entries, func(e *entry) bool { return e.address().overlaps(at) })
	suitable := filter(onPort, func(e *entry) bool { return m.unsuitable(e, w) == "" })
	usable := filter(suitable, func(e *entry) bool { return e.address().public() || !at.public() })

	switch {
	case len(usable) > 0:
	case len(onPort) == 0:
		if e := m.add(w); e != nil {
			usable = []*entry{e}
			m.noteOpened(e)
		}
	case len(suitable) == len(onPort):
		usable = onPort[:1]
		m.widen(onPort, w.Listen)
	default:
		for _, e := range onPort {
			if why := m.unsuitable(e, w); why != "" {
				m.refuseEntry(e, fmt.Sprintf("the cluster needs port %d for %s, but this service %s", at.port, w.Name, why),
					"Move this service and its clients to another port or a Unix socket")
			}
		}
	}

	for _, e := range usable {
		m.serving = append(m.serving, service{e, w.Name})
		if w.Name == "imap" && m.host.MaxChild.Value > 0 {
			m.sizeMaxChild(e)
		} else {
			m.raiseMaxChild(e, w)
		}
		if e.address().host != "" && at.host == "" {
			m.note("Service %s listens only on %q. The cluster must reach this server at that address.", e.Name, e.Params["listen"])
		}
	}
}

// unsuitable says why the cluster cannot use a service. The flags are those of imapd(8), pop3d(8) and lmtpd(8).
func (m *merger) unsuitable(e *entry, w cyrusconf.Entry) string {
	switch {
	case e.Program != filepath.Base(w.Command):
		return fmt.Sprintf("runs %q", e.Program)
	case !m.sameStore(e):
		return "has another configdirectory"
	case e.Program == "lmtpd" && e.has("a"):
		return "accepts mail without a login (-a)"
	case e.has("N"):
		return "accepts any password (-N)"
	case e.has("H"):
		return "expects the PROXY protocol (-H)"
	case e.has("p") && !e.address().public():
		return "treats unencrypted connections as secure (-p)"
	case e.has("s") != slices.Contains(w.Args, "-s"):
		return "differs from backends.tls in its use of implicit TLS (-s)"
	}
	return ""
}

// widen replaces the loopback listeners of one port by a single listener, because they could not share the port with it.
func (m *merger) widen(local []*entry, listen string) {
	e := local[0]
	m.setParam(e, "listen", listen)
	if e.Params["proto"] != "" {
		m.setParam(e, "proto", "tcp")
	}
	m.noteOpened(e)

	for _, other := range local[1:] {
		m.disable(other, e.Name+" will listen on its address too")
	}
}

// noteOpened also names the service's own access rules, which were unused or applied only to local clients.
func (m *merger) noteOpened(e *entry) {
	if !e.address().public() {
		return
	}
	m.note("Service %s will accept logins from other hosts on port %d. Restrict that port to the cluster's hosts.", e.Name, e.address().port)

	for _, name := range []string{"admins", "proxyservers", "allowplaintext", "allowanonymouslogin"} {
		if o := m.lookup(e.scope(), name); o != nil && o != m.lookup(scope{conf: m.main}, name) {
			m.note("%s:%d: %s (%q) will apply to connections from other hosts.", o.File, o.Line, o.Key, o.Value)
		}
	}
}

// raiseMaxChild leaves a limit that the site has set since it joined.
func (m *merger) raiseMaxChild(e *entry, w cyrusconf.Entry) {
	have, limited := e.maxChild()
	if !limited || m.member {
		return
	}
	for _, param := range w.Params {
		if want, err := strconv.Atoi(strings.TrimPrefix(param, "maxchild=")); err == nil && have < want {
			m.setParam(e, "maxchild", strconv.Itoa(want))
			m.note("maxchild of service %s rises from %d to %d, because frontends keep connections open. Each process uses memory.", e.Name, have, want)
		}
	}
}
