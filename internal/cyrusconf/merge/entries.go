package merge

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
)

var sectionNames = []cyrusconf.Section{cyrusconf.Start, cyrusconf.Services, cyrusconf.Events, cyrusconf.Daemon}

func (m *merger) mergeEntries() {
	for _, s := range m.sections {
		if s.Ignored && len(s.Entries) > 0 {
			m.note("%s:%d: Cyrus ignores this section, because it is repeated, in lower case or on one line. It is left as it is.", m.master.path, s.Line)
		}
	}

	for _, e := range slices.Clone(m.entries) {
		switch {
		case (e.section == cyrusconf.Services || e.section == cyrusconf.Daemon) && !m.installed(e.Executable):
			m.disable(e, fmt.Sprintf("%q is not installed", e.Executable))
		case e.Program == "ctl_mboxlist" && e.has("m") && m.sameStore(e):
			m.disable(e, "murderpush replaces it, and retries while the cluster is unreachable")
		}
	}

	for _, w := range m.want.Entries() {
		if w.Name == "imap" && m.host.MaxChild.Value > 0 {
			w.Params = []string{fmt.Sprint("maxchild=", m.host.MaxChild.Value)}
		}
		if !w.Stock {
			m.mergeEntry(w)
		}
	}
	m.insertAdded()
}

func (m *merger) installed(program string) bool {
	return m.host.Installed == nil || m.host.Installed(program)
}

func (m *merger) mergeEntry(w cyrusconf.Entry) {
	if w.Section == cyrusconf.Services {
		m.mergeService(w)
		return
	}

	found := false
	for _, e := range m.running(filepath.Base(w.Command)) {
		switch {
		case e.Program == "sync_client" && (hasOwnReplica(e) || !e.has("r") && !e.has("R")):
			// Not the rolling replication of the default channel.
		case found:
			m.disable(e, "another entry runs the same program")
		case equivalent(e, w):
			found = true
		default:
			m.disable(e, fmt.Sprintf("%q in %s replaces it", w.Cmd(), w.Section))
		}
	}
	if !found {
		m.add(w)
	}
}

// equivalent reports whether an entry for the same program does the wanted job.
func equivalent(e *entry, w cyrusconf.Entry) bool {
	switch e.Program {
	case "idled":
		return e.section == cyrusconf.Start || e.section == cyrusconf.Daemon
	case "sync_client":
		return e.section == w.Section && e.has("L")
	}
	return e.section == w.Section && e.Executable == w.Command
}

func (m *merger) disable(e *entry, why string) {
	m.master.lines[e.Line-1] = "#" + m.master.lines[e.Line-1]
	m.entries = slices.DeleteFunc(m.entries, func(other *entry) bool { return other == e })
	m.note("%s:%d: %s is commented out: %s.", m.master.path, e.Line, e.Name, why)
}

func (m *merger) setParam(e *entry, key, value string) {
	e.Params[key] = value
	m.master.lines[e.Line-1] = syntax.ReplaceParam(m.master.lines[e.Line-1], key, value)
}

// add returns nil if the program is not installed. The caller of Merge installs the scripts of events.
func (m *merger) add(w cyrusconf.Entry) *entry {
	w.Name = m.freeName(w.Name)
	parsed, err := syntax.ParseEntry(w.String())
	e := &entry{parsed, w.Section, m.main}

	missing := w.Section != cyrusconf.Events && !m.installed(w.Command)
	switch {
	case err != nil:
		m.refuseEntry(e, err.Error(), "Check the paths of Cyrus's programs")
	case missing && e.Program == "pop3d":
		m.note("pop3d is not installed, so this server's users have no POP3. To offer it, install it (Debian: cyrus-pop3d) and run this command again.")
	case missing && strings.HasPrefix(e.Program, "sync_"):
		m.refuseEntry(e, w.Command+" is not installed", "Install it (Debian: cyrus-replication)")
	case missing:
		m.refuseEntry(e, w.Command+" is not installed", "Install it (Debian: cyrus-imapd)")
	default:
		m.entries, m.added = append(m.entries, e), append(m.added, w)
		return e
	}
	return nil
}

// freeName avoids a second entry of one name, which stops Cyrus (master.c, add_service).
func (m *merger) freeName(base string) string {
	name := base
	for n := 2; slices.ContainsFunc(m.entries, func(e *entry) bool { return strings.EqualFold(e.Name, name) }); n++ {
		name = fmt.Sprint(base, n)
	}
	return name
}

// insertAdded puts the new entries at the end of their sections, and appends the sections that are missing.
func (m *merger) insertAdded() {
	f := m.master
	for _, name := range sectionNames {
		added := filter(m.added, func(w cyrusconf.Entry) bool { return w.Section == name })
		i := slices.IndexFunc(m.sections, func(s *syntax.Section) bool { return s.Name == string(name) && !s.Ignored })
		if i < 0 {
			f.appended += cyrusconf.RenderEntries(added)
			continue
		}

		indent, text := "  ", ""
		if strings.Contains(f.text, "\n\t") {
			indent = "\t"
		}
		for _, w := range added {
			text += indent + w.String() + "\n"
		}
		brace := m.sections[i].LastLine - 1
		f.lines[brace] = f.withLineEndings(text) + f.lines[brace]
	}
}
