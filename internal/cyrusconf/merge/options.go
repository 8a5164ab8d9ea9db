package merge

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
)

var (
	// storeWide matches the options that every program needs, or its changes would miss the map or the replica. Without
	// proxyservers, a service that has a mupdate_server acts as a frontend (lmtpd.c, service_init).
	storeWide = regexp.MustCompile(`^(servername$|mupdate_|proxy|sync_|client_timeout$)`)
	inSeconds = regexp.MustCompile(`_(timeout|interval|maxwait|idle|intvl)$`)
)

// scopes returns the views of these entries, after the unprefixed view of each file. An included file comes before the one
// that includes it, so that a new option is added only once.
func (m *merger) scopes(entries []*entry) []scope {
	files, own := []scope{{conf: m.main}}, []scope{}
	for _, e := range entries {
		if !slices.Contains(files, scope{conf: e.conf}) {
			files = append(files, scope{conf: e.conf})
		}
		own = append(own, e.scope())
	}
	slices.SortStableFunc(files, func(a, b scope) int { return m.includeDepth(a.conf) - m.includeDepth(b.conf) })
	return append(files, own...)
}

func (m *merger) includeDepth(f *file) (depth int) {
	for _, o := range f.options {
		if o.Key == syntax.Include {
			depth = max(depth, 1+m.includeDepth(m.files[o.Value]))
		}
	}
	return depth
}

func (m *merger) storeScopes() []scope {
	return append(m.scopes(filter(m.entries, m.sameStore)), scope{m.main, "ctl_mboxlist_"}) // murderpush runs it
}

// scopesOf returns where an option must have the wanted value. The site's other services keep their overrides.
func (m *merger) scopesOf(name string) []scope {
	if storeWide.MatchString(name) {
		return filter(m.storeScopes(), func(in scope) bool { return in.prefix == "" || !inSeconds.MatchString(name) })
	}

	var entries []*entry
	for _, s := range m.serving {
		// The administrator does not deliver or fetch mail.
		if name != "admins" || s.Program != "lmtpd" && s.Program != "pop3d" {
			entries = append(entries, s.entry)
		}
	}
	return m.scopes(entries)
}

func (m *merger) mergeOptions() {
	m.renameDeprecated()

	// Options for one service come first, because they inherit from the site's unchanged lists.
	var general []cyrusconf.Option
	for _, w := range m.want.Options() {
		role, name, _ := strings.Cut(w.Name, "_")
		services := filter(m.serving, func(s service) bool { return s.role == role })
		if len(services) == 0 || name != "admins" && m.wanted(name) == "" {
			general = append(general, w)
			continue
		}
		for _, s := range services {
			m.mergeOverride(s.entry, name, w)
		}
	}

	for _, w := range general {
		if w.Name == "admins" && (m.host.HasMail || len(m.Admins()) > 0) {
			w.Value = m.wanted("proxy_authname") // on a server in use, "cyrus" could be anyone's account
		}
		for _, in := range m.scopesOf(w.Name) {
			m.mergeOption(in, w)
		}
	}

	for _, in := range m.storeScopes() {
		// With named channels, the default one is logged only if it is listed as "" (sync_log.c, sync_log_init).
		if m.want.Replication != nil && m.lookup(in, "sync_log_channels") != nil {
			m.addWord(in, "sync_log_channels", `""`)
		}
	}
}

// renameDeprecated keeps a service's certificate, which a new tls_server_cert for all services would override.
func (m *merger) renameDeprecated() {
	for _, name := range []string{"tls_server_cert", "tls_server_key"} {
		if m.wanted(name) == "" || m.lookup(scope{conf: m.main}, name) != nil {
			continue
		}
		for _, in := range m.storeScopes() {
			if o := m.lookup(in, name); o != nil && o.Key == in.prefix+deprecatedNames[name] {
				o.Key = in.prefix + name
				m.files[o.File].rewrite(o)
			}
		}
	}
}

// mergeOverride sets an option such as lmtp_admins under the name that the service has here.
func (m *merger) mergeOverride(e *entry, name string, w cyrusconf.Option) {
	w.Name = e.scope().prefix + name
	in := scope{conf: e.conf}

	// An override replaces the general list, whose members an existing service must still accept.
	if inherited := m.value(e.scope(), name); w.Rule == cyrusconf.AddToList && e.Line > 0 && inherited != "" {
		m.set(in, w.Name, inherited)
	}
	m.mergeOption(in, w)
}

func (m *merger) mergeOption(in scope, w cyrusconf.Option) {
	o := m.lookup(in, w.Name)
	have := w.CyrusDefault
	if o != nil {
		have = o.Value
	}

	switch same := sameValue(w, have); {
	case w.Rule == cyrusconf.AddToList:
		m.grant(in, w)
	case w.Name == cyrusconf.ClientMechsOption:
		m.mergeClientMechs(in, w)
	case o != nil && (same || w.Rule == cyrusconf.Default), o == nil && w.Implied:
	case w.Name == "proxy_authname" && m.host.HasAccounts: // it belongs to proxy_password, which stays too
	case w.Rule == cyrusconf.MustMatch && !same && m.host.HasMail && m.affectsNames(in, w.Name):
		m.refuseNamespace(in, w, have)
	default:
		if o != nil && !w.Secret {
			m.note("%s:%d: %s changes from %q to %q.", o.File, o.Line, o.Key, have, w.Value)
		}
		m.set(in, w.Name, w.Value)
	}

	if w.Secret {
		m.files[m.lookup(in, w.Name).File].secret = true
	}
}

// sameValue compares values as Cyrus reads them (libconfig.c, config_read_file).
func sameValue(w cyrusconf.Option, have string) bool {
	switch {
	case w.Secret || have == "" || have == w.Value:
		return have == w.Value
	case w.Value == "yes" || w.Value == "no" || w.Value == "off":
		on, ok := syntax.Switch(have)
		return ok && on == (w.Value == "yes") && have[:1] == strings.ToLower(have[:1])
	case inSeconds.MatchString(w.Name):
		d, err := time.ParseDuration(have)
		return err == nil && fmt.Sprint(d.Seconds()) == w.Value
	}
	return w.Name == "defaultdomain" && strings.EqualFold(have, w.Value)
}

func (m *merger) affectsNames(in scope, name string) bool {
	return m.enabled(in, "altnamespace") || !slices.Contains([]string{"userprefix", "sharedprefix", "altprefix"}, name)
}

func (m *merger) refuseNamespace(in scope, w cyrusconf.Option, have string) {
	const adapt = "Give the frontends this server's value if the cluster has no users yet. Otherwise "
	remedy := adapt + "change it here, which changes the folder names that mail clients and Sieve scripts use: " +
		"see docs/guides/standalone.md#this-server-conflicts-with-the-site"
	switch on, _ := syntax.Switch(have); {
	case sameValue(w, strings.ToLower(have)):
		remedy = "Write the value in lower case"
	case w.Name == "virtdomains" && w.Value == "userid" && on:
		remedy = `Set it to "userid", once all users outside the default domain log in as user@domain`
	case slices.Contains([]string{"virtdomains", "defaultdomain", "deletedprefix", "username_tolower"}, w.Name):
		remedy = adapt + "copy the mail to another backend over IMAP: changing the option here can make mailboxes unreachable"
	}
	m.refuseOption(in, w.Name, fmt.Sprintf("this server has mail and uses %q, but the frontends use %q", have, w.Value), remedy)
}

func (m *merger) grant(in scope, w cyrusconf.Option) {
	if o := m.lookup(in, w.Name); o != nil && o.Line > 0 && strings.Contains(o.Value, "#") {
		m.note("%s:%d: Cyrus reads every word of %s as a login, also after #. Move the comment to its own line.", o.File, o.Line, o.Key)
	}

	for _, login := range syntax.Words(w.Value) {
		added := m.addWord(in, w.Name, login)
		if added {
			m.granted[login] = append(m.granted[login], m.lookup(in, w.Name).Key)
		}
	}
}

func (m *merger) noteGrants() {
	var logins []string
	for _, login := range slices.Sorted(maps.Keys(m.granted)) {
		options := slices.Compact(m.granted[login]) // several files can have the option
		logins = append(logins, fmt.Sprintf("%q (%s)", login, strings.Join(options, ", ")))
	}
	if len(logins) > 0 {
		m.note("These logins get access to all mail, as does any existing account of the same name: %s.", strings.Join(logins, ", "))
	}
}

func (m *merger) addWord(in scope, name, word string) (added bool) {
	words := syntax.Words(m.value(in, name))
	if slices.Contains(words, word) {
		return false
	}
	m.set(in, name, strings.Join(append(words, word), " "))
	return true
}

// set changes the line that decides an option, in whichever file it is, or adds one.
func (m *merger) set(in scope, name, value string) {
	switch o := m.lookup(in, name); {
	case o == nil:
		in.conf.options = append(in.conf.options, &syntax.Option{Key: name, Value: value, File: in.conf.path})
	case o.Value != value:
		o.Value = value
		m.files[o.File].rewrite(o)
	}
}

// checkDuplicates finds an option that was added to a file, while another file that includes it has the option too.
func (m *merger) checkDuplicates() {
	added, existing := m.duplicate()
	if added == nil {
		return
	}
	if existing.Line == 0 {
		added, existing = existing, added
	}
	m.refuse(Conflict{existing.Key, existing.File, existing.Line,
		"the included " + added.File + " needs this option too, and Cyrus rejects an option that is set twice",
		"Prefix it here with the name of the service that uses this file, as in SERVICE_" + existing.Key})
}
