package merge

import (
	"slices"
	"strconv"
	"strings"
)

// packagedMaxChild is the limit in Debian's cyrus.conf. A higher one is an operator's choice.
const packagedMaxChild = 100

// MaxChild is the wanted limit on the processes of the IMAP service. The zero value leaves it to package cyrusconf.
type MaxChild struct {
	Value int
	Why   string // for the note
	// Raise also replaces an operator's value that is lower. Exact replaces any.
	Raise, Exact bool
}

// sizeMaxChild changes nothing on a server that has joined unless it is asked to, because a host's memory can vary.
func (m *merger) sizeMaxChild(e *entry) {
	want := m.host.MaxChild
	have, limited := e.maxChild()
	packaged := !m.member && have <= packagedMaxChild

	switch {
	case have == want.Value && m.member && !want.Raise:
	case want.Exact, limited && have <= want.Value && (want.Raise || packaged):
		m.setParam(e, "maxchild", strconv.Itoa(want.Value))
		m.note("maxchild of service %s is %d, %s.", e.Name, want.Value, want.Why)
	case want.Raise || !m.member:
		m.note("Service %s keeps its maxchild. This host would get %d, %s. To change it, add --maxchild NUMBER.", e.Name, want.Value, want.Why)
	}
}

// maxChild is unlimited if it is absent or negative (master.c, add_service).
func (e *entry) maxChild() (n int, limited bool) {
	n, err := strconv.Atoi(e.Params["maxchild"])
	return n, err == nil && n >= 0
}

// MaxChildren returns the limits of the services by TCP port. A public listener takes precedence over one on loopback.
func (s *Server) MaxChildren() map[int]int {
	limits := map[int]int{}
	for _, e := range s.entries {
		at := e.address()
		if n, limited := e.maxChild(); limited && at.port != 0 && (at.public() || limits[at.port] == 0) {
			limits[at.port] = n
		}
	}
	return limits
}

// liftLoginLimits turns off the limits that would count the cluster as one client (proc.c, proc_checklimits). Like
// raiseMaxChild, it keeps those of a server that has joined.
func (m *merger) liftLoginLimits() {
	entries := slices.Concat(m.running("nntpd"), m.running("httpd"))
	for _, s := range m.serving {
		entries = append(entries, s.entry)
	}

	for _, limit := range []struct{ name, why string }{
		{"maxlogins_per_host", "all users come from the frontends' addresses"},
		{"maxlogins_per_user", "it also counts the cluster's own logins and cached connections"},
	} {
		for _, e := range entries {
			switch o := m.lookup(e.scope(), limit.name); {
			case o == nil || strings.Trim(o.Value, "0") == "":
			case m.member && m.host.HasAccounts:
				m.note("%s:%d: %s can refuse logins, because %s. Set it to 0 unless it allows for that.", o.File, o.Line, o.Key, limit.why)
			default:
				m.note("%s:%d: %s changes from %s to 0 (no limit), because %s.", o.File, o.Line, o.Key, o.Value, limit.why)
				m.set(e.scope(), limit.name, "0")
			}
		}
	}
}
