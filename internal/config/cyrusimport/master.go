package cyrusimport

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"murder/internal/config"
)

// master makes the configuration of a coordinator of that of a MUPDATE master: it keeps the map and nothing else.
func (t *translation) master(services []Service) {
	t.services(services)
	c := t.in.Config
	t.certificates()
	c.Backends = config.Default(config.Coordinator).Backends
	allowed, _ := t.first("allowplaintext")
	c.MUPDATE.AllowPlaintext = on(allowed)
	c.MUPDATE.ServerName, _ = t.first("servername")
	if n, err := strconv.Atoi(t.options["mupdate_connections_max"].Value); err == nil {
		c.MUPDATE.MaxConnections = max(c.MUPDATE.MaxConnections, n)
	}
	kinds := map[string][]string{}
	for _, o := range slices.SortedFunc(maps.Values(t.options), byPlace) {
		switch {
		case o.Key == "defaultdomain" || o.Key == "deletedprefix":
			t.option(o)
		case slices.Contains(cyrusNotNeeded, o.Key), strings.HasPrefix(o.Key, "tls_"), strings.HasPrefix(o.Key, "partition-"),
			o.Key == "allowplaintext", o.Key == "servername":
		case o.Key == "admins", strings.HasPrefix(o.Key, "sasl_"):
			kinds["how clients sign on is in mupdate.identities now"] = append(kinds["how clients sign on is in mupdate.identities now"], o.Key)
		default:
			kinds["a coordinator has nothing to do with mail and users"] = append(kinds["a coordinator has nothing to do with mail and users"], o.Key)
		}
	}
	for _, why := range slices.Sorted(maps.Keys(kinds)) {
		t.note("left out: %s: %s", strings.Join(kinds[why], ", "), why)
	}
	t.note("mupdate.identities: name each backend here, with its password; --backend does it")
}

// Backend is the imapd.conf of a backend.
type Backend struct {
	Options []Option
	Version string // of Cyrus there; "" if nobody has said it
}

var cyrusRelease = regexp.MustCompile(`\b([23])\.(\d+)`)

// Order is the sort order of a Cyrus version, with or without improved_mboxlist_sort; "" for the default here, and
// for text that names no version.
func Order(version string, improved bool) string {
	m := cyrusRelease.FindStringSubmatch(version)
	switch {
	case m == nil, m[1] == "3" && (len(m[2]) > 1 || m[2] >= "6"):
		return ""
	case improved:
		return "mboxsort"
	}
	return "octet"
}

// IsVersion reports whether a text names a version of Cyrus.
func IsVersion(text string) bool { return cyrusRelease.MatchString(text) }

// ForcesMechs reports whether an option may say how a backend signs on at its master, which is "" if it is not known.
// Cyrus: backend.c takes SHORTHOST_mechs of the master's name, else force_sasl_client_mech.
func ForcesMechs(option, master string) bool {
	host, ofHost := strings.CutSuffix(option, "_mechs")
	if end := strings.IndexAny(master, ".:"); end >= 0 {
		master = master[:end]
	}
	return option == "force_sasl_client_mech" || ofHost && (master == "" || strings.EqualFold(host, master))
}

// login is what backends sign on with: one, or all of a site.
type login struct {
	password string
	backends []backendLogin
}

type backendLogin struct{ server, order string }

// AddBackends lets backends in as they sign on already, each to write for itself only. Where several share a login they
// are told apart by their addresses, which lookup finds.
func (in *Imported) AddBackends(files []Backend, secretsDir string, lookup func(host string) ([]string, error)) {
	t := &translation{dir: secretsDir}
	t.in.Secrets = in.Secrets
	logins := map[string]*login{}
	for _, f := range files {
		t.options = map[string]Option{}
		for _, o := range f.Options {
			t.options[o.Key] = o
		}
		t.clean()
		t.backend(f.Version, logins)
	}
	m := &in.Config.MUPDATE
	if m.Identities == nil {
		m.Identities = map[string]config.Identity{}
	}
	for _, name := range slices.Sorted(maps.Keys(logins)) {
		l := logins[name]
		id := config.Identity{Role: "backend", PasswordFile: t.secret("mupdate-"+fileName.ReplaceAllString(name, "_"), l.password)}
		if len(l.backends) == 1 {
			id.Servers, id.Order = []string{l.backends[0].server}, l.backends[0].order
		} else {
			t.peers(m, name, l.backends, lookup)
		}
		m.Identities[name] = id
	}
	in.Notes = slices.DeleteFunc(in.Notes, func(note string) bool { return strings.HasPrefix(note, "mupdate.identities:") })
	in.Notes = append(in.Notes, t.in.Notes...)
}

var fileName = regexp.MustCompile(`[^A-Za-z0-9.@_-]`)

func (t *translation) backend(version string, logins map[string]*login) {
	server, at := t.first("servername")
	name, _ := t.first("mupdate_authname", "mupdate_username")
	password, _ := t.first("mupdate_password")
	file := at.File
	for _, o := range t.options {
		file = cmp.Or(file, o.File)
	}
	if server == "" || name == "" || password == "" {
		t.note("%s: left out: servername, mupdate_authname and mupdate_password must stand there. Cyrus's default for servername is the host name", file)
		return
	}
	if authz, o := t.first("mupdate_username"); authz != name && authz != "" {
		t.note("%s:%d: mupdate_username: %s signs on for %s, which needs mupdate.allow_proxy", o.File, o.Line, name, authz)
	}
	for _, o := range slices.SortedFunc(maps.Values(t.options), byPlace) {
		if ForcesMechs(o.Key, t.options["mupdate_server"].Value) && !slices.ContainsFunc(upperFields(o.Value), func(m string) bool { return slices.Contains(config.ClientMechs(), m) || m == "LOGIN" }) {
			t.note("%s:%d: %s: %s is not offered here, and no other is allowed: %s could not sign on. Allow SCRAM-SHA-256 there first", o.File, o.Line, o.Key, o.Value, server)
		}
	}
	sorted, _ := t.first("improved_mboxlist_sort")
	if version == "" {
		t.note("%s: the version of Cyrus is not known: if it is older than 3.6, say --backend %s=VERSION", file, file)
	}
	if strings.ContainsRune("${", rune(password[0])) {
		password = "{PLAIN}" + password // or it is taken for a hash
	}
	l := logins[name]
	if l == nil {
		l = &login{password: password}
		logins[name] = l
	}
	if l.password != password {
		t.note("%s: left out: %s has another password there than in a file before; an identity has one", file, name)
		return
	}
	l.backends = append(l.backends, backendLogin{server, Order(version, on(sorted))})
}

// peers tells backends that share a login apart.
func (t *translation) peers(m *config.MUPDATE, name string, backends []backendLogin, lookup func(string) ([]string, error)) {
	if m.Peers == nil {
		m.Peers = map[string]config.PeerSettings{}
	}
	for _, b := range backends {
		host := b.server
		if h, _, err := net.SplitHostPort(host); err == nil {
			host = h
		}
		addrs, err := lookup(host)
		if err != nil || len(addrs) == 0 {
			t.note("mupdate.peers: the address of %s is not known here (%v). Add it, or as %s it may write for every server: %s", b.server, err, name,
				fmt.Sprintf("[mupdate.peers.\"ADDRESS\"] servers = [%q]", b.server))
			continue
		}
		for _, a := range addrs {
			p := m.Peers[a]
			p.Servers, p.Order = append(p.Servers, b.server), cmp.Or(p.Order, b.order)
			m.Peers[a] = p
		}
	}
}
