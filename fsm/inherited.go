package fsm

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"murder/internal/mbox"
)

// Any learner can put a server's name into the map. So from Version7 on, frontends log in only at servers that are
// registered, or listed in one of these settings, which learners cannot write. Their values come from JoinServers.
const (
	// settingInherited lists unregistered servers that were in use before an upgrade, a migration or a restore.
	settingInherited = "inherited-backends"
	// SettingConfigured, followed by a coordinator's ID, lists the servers that its configuration file names.
	SettingConfigured = "configured-backends/"
)

// JoinServers returns a sorted list for a setting. It omits names that no host can have, and the last ones if not all fit.
func JoinServers(servers []mbox.Server) string {
	var names []string
	size, seen := 0, map[mbox.Server]bool{"": true}
	for _, server := range servers {
		name := string(server)
		unprintable := strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r >= unicode.MaxASCII })
		if seen[server] || unprintable || size+len(name) > maxSettingValue {
			continue
		}
		names, size, seen[server] = append(names, name), size+len(name)+1, true
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func splitServers(list string) (servers []mbox.Server) {
	for name := range strings.FieldsSeq(list) {
		servers = append(servers, mbox.Server(name))
	}
	return servers
}

func listsServer(list string, server mbox.Server) bool {
	for name := range strings.FieldsSeq(list) {
		if name == string(server) {
			return true
		}
	}
	return false
}

// Approved reports whether frontends may log in at a server, given by its current name. Before Version7 all are approved.
func (v *View) Approved(server mbox.Server) bool {
	_, registered := v.Backend(server)
	return registered || v.clusterVersion < Version7 ||
		listsServer(v.Setting(settingInherited), server) || v.Configured(server)
}

// Configured reports whether a coordinator has announced that its configuration file names a server.
func (v *View) Configured(server mbox.Server) (found bool) {
	v.settings.Ascend(SettingConfigured, func(key string, s *Setting) bool {
		if !strings.HasPrefix(key, SettingConfigured) {
			return false
		}
		found = listsServer(s.Value, server)
		return !found
	})
	return found
}

// Inherited returns the inherited servers, sorted. Before Version7 it returns those that an upgrade would inherit now.
func (v *View) Inherited() []mbox.Server {
	if v.clusterVersion < Version7 {
		return splitServers(inheritance(v.servers, v.Backends(0), v.hasRow))
	}
	return splitServers(v.Setting(settingInherited))
}

func (v *View) hasRow(server mbox.Server) bool {
	_, ok := v.backends.Get(v.CurrentName(server))
	return ok
}

// SetInherited returns the command that replaces the inherited servers, unless they have changed since this view.
func (v *View) SetInherited(servers []mbox.Server) SetSetting {
	return v.ReplaceSetting(settingInherited, JoinServers(servers))
}

// inheritance lists the unregistered servers that frontends use before Version7. The largest are sure to fit.
func inheritance(counts []ServerCount, loggedIn []mbox.Server, registered func(mbox.Server) bool) string {
	var servers []mbox.Server
	largestFirst := func(a, b ServerCount) int { return cmp.Compare(b.Active, a.Active) }
	for _, c := range slices.SortedStableFunc(slices.Values(counts), largestFirst) {
		servers = append(servers, c.Server)
	}
	return JoinServers(slices.DeleteFunc(append(servers, loggedIn...), registered))
}

// inheritServers runs in the step that reaches Version7, so that no frontend ever sees that version without the list.
func (m *Machine) inheritServers() {
	// Machine.View is cached, and may lack the earlier commands of this batch.
	v := View{servers: m.mail.serverCounts(), settings: &m.settings.rows, backends: &m.backends.rows,
		backendNames: &m.backendNames}
	m.storeInherited(v.Inherited())
}

// disinherit takes a server off the list when it is registered, renamed or removed.
func (m *Machine) disinherit(server mbox.Server) {
	if stored, _ := m.settings.get(settingInherited); m.clusterVersion >= Version7 && listsServer(stored.Value, server) {
		m.storeInherited(slices.DeleteFunc(splitServers(stored.Value), func(s mbox.Server) bool { return s == server }))
	}
}

// storeInherited ignores maxSettings, because a full table must not stop mail.
func (m *Machine) storeInherited(servers []mbox.Server) {
	if len(servers) == 0 {
		m.settings.delete(settingInherited)
		return
	}
	m.settings.set(settingInherited, Setting{Key: settingInherited, Value: JoinServers(servers), Index: m.index})
}
