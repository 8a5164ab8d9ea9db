package merge

import (
	"slices"
	"strings"
)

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
