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
	"murder/internal/cyrusadmin"
)

// master configures a coordinator, which keeps the map and nothing else.
func (t *translation) master() {
	c := t.in.Config
	for _, r := range rules(c) {
		if r.option == "defaultdomain" || r.option == "deletedprefix" {
			r.protocol = "mupdate"
			t.apply(r)
		}
	}
	t.certificates(t.of("mupdate"))
	t.mupdate()
	if len(t.of("")) > 0 {
		t.note("node.role: coordinator, because this master is also a backend: remove only the mupdate service from Cyrus, and keep the others")
	}
}

// mupdate translates the options of a MUPDATE master.
func (t *translation) mupdate() {
	m, scope := &t.in.Config.MUPDATE, t.of("mupdate")
	m.AllowPlaintext = t.plaintext(scope, "mupdate.allow_plaintext")
	m.ServerName = t.pick(scope, firstSet, "", "servername").Value
	if n, err := strconv.Atoi(t.pick(scope, firstSet, "", "mupdate_connections_max").Value); err == nil {
		m.MaxConnections = max(m.MaxConnections, n)
	}
	for _, o := range t.sorted() {
		service, name := t.split(o.Key)
		if service != "" && !slices.ContainsFunc(scope, func(s Service) bool { return strings.EqualFold(s.Name, service) }) {
			continue
		}
		switch name {
		case "admins", "sasl_pwcheck_method", "loginrealms":
			t.report(o, "does not apply to MUPDATE: only the logins in mupdate.identities are accepted")
		case "sasl_mech_list":
			t.report(o, "does not apply to MUPDATE, which offers SCRAM and other mechanisms so that backends can log in; mupdate.mechs restricts them")
		case "tls_ciphers", "tls_cipher_list", "tls_eccurve":
			t.report(o, "not supported: "+consequence("tls_ciphers", ""))
		}
	}
	t.note("mupdate.identities: empty, so no backend can log in: list each one with its password, or import again with --backend")
	t.note("move.authname: not set, so the map is not reconciled with the backends: name an administrator of all backends")
	t.note("%s", hostRules)
}

// agent configures the node that runs on a backend. Cyrus keeps running there, with all its options and services.
func (t *translation) agent(entries []Service) {
	name, _ := t.first("mupdate_authname", "mupdate_username")
	id := config.Identity{Role: "backend"}
	if server, _ := t.first("servername"); server != "" {
		id.Servers = []string{server}
	} else {
		t.note("servername: not set, so this backend's login may write records for any server: put its host name in servers of mupdate.identities")
	}
	if password, _ := t.first("mupdate_password"); name != "" && password != "" {
		id.PasswordFile = t.secret("mupdate", literalPassword(password))
		t.in.Config.MUPDATE.Identities = map[string]config.Identity{name: id}
	} else {
		t.note("mupdate.identities: empty, so Cyrus cannot log in: set mupdate_authname and mupdate_password in imapd.conf, and import again")
	}
	t.mupdateLogin(name)
	for _, s := range entries {
		t.in.Irrelevant = append(t.in.Irrelevant, s.label())
	}
	t.note("node.role: agent, because this host looks like a backend (a frontend has a mupdate slave in the file given by --cyrus-conf). " +
		"Cyrus keeps running with all its options. In imapd.conf, set mupdate_server: localhost:3905")
}

// literalPassword keeps a password from being read as a hash.
func literalPassword(password string) string {
	if strings.ContainsRune("${", rune(password[0])) {
		return "{PLAIN}" + password
	}
	return password
}

// mupdateLogin reports what would keep a backend from logging in as name.
func (t *translation) mupdateLogin(name string) {
	if authz, o := t.first("mupdate_username"); authz != name && authz != "" {
		t.report(o, name+" logs in on behalf of "+authz+", which is refused unless you set mupdate.allow_proxy")
	}
	for _, o := range t.sorted() {
		if ForcesMechs(o.Key, t.options["mupdate_server"].Value) && !slices.ContainsFunc(upperFields(o.Value), func(m string) bool { return slices.Contains(config.ClientMechs(), m) || m == "LOGIN" }) {
			t.report(o, o.Value+" is not offered here, so this backend cannot log in: allow SCRAM-SHA-256 there first")
		}
	}
}

// Backend is the imapd.conf of a backend.
type Backend struct {
	Options []Option
	Version string // of Cyrus there; "" if nobody has said it
}

// Order is the sort order of a Cyrus version, with or without improved_mboxlist_sort; "" for the default here, and
// for text that names no version.
func Order(version string, improved bool) string {
	switch {
	case !cyrusadmin.ParseVersion(version).OlderSeries(cyrusadmin.Version{3, 6}):
		return ""
	case improved:
		return "mboxsort"
	}
	return "octet"
}

// IsVersion reports whether a text names a version of Cyrus.
func IsVersion(text string) bool { return cyrusadmin.ParseVersion(text) != cyrusadmin.Version{} }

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
func (in *Imported) AddBackends(files []Backend, secretsDir string, lookup func(host string) ([]string, error)) error {
	t := newTranslation(nil, secretsDir)
	t.in.Secrets = in.Secrets
	logins, movers := map[string]*login{}, map[config.Move]bool{}
	for _, f := range files {
		b := newTranslation(f.Options, secretsDir)
		b.backend(f.Version, logins)
		movers[b.mover()] = true
		if err := b.checkEncoding(); err != nil {
			return err
		}
		t.in.Notes = append(t.in.Notes, b.in.Notes...)
	}
	for mover := range movers {
		if len(movers) == 1 && mover.Authname != "" {
			in.Config.Move.Authname, in.Config.Move.PasswordFile = mover.Authname, t.secret("move", mover.Password)
			in.dropNotes("move.authname:")
			t.note("move.authname: coordinators log in to the backends as the administrator %s, which the backends use to move users; remove it to deny them that", mover.Authname)
		}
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
	in.dropNotes("mupdate.identities:")
	in.Notes = append(in.Notes, t.in.Notes...)
	return nil
}

func (in *Imported) dropNotes(prefix string) {
	in.Notes = slices.DeleteFunc(in.Notes, func(note string) bool { return strings.HasPrefix(note, prefix) })
}

// mover returns the administrator as which a backend moves users, if it does.
func (t *translation) mover() config.Move {
	name, password := cmp.Or(t.options["proxy_authname"].Value, "proxy"), t.options["proxy_password"].Value
	admins := t.effective(Service{Name: "imap"}, "admins").Value
	if !on(t.options["allowusermoves"].Value) || password == "" || !slices.Contains(strings.Fields(admins), name) {
		return config.Move{}
	}
	t.used["proxy_authname"] = true
	return config.Move{Authname: name, Password: password}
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
	if err := cyrusadmin.ParseVersion(version).Check(); version != "" && err != nil {
		t.note("%s: %v", file, err)
	}
	if server == "" || name == "" || password == "" {
		t.note("%s: skipped, so this backend cannot log in: the file must set servername, mupdate_authname and mupdate_password (Cyrus's default servername is the host name)", file)
		return
	}
	t.mupdateLogin(name)
	sorted, _ := t.first("improved_mboxlist_sort")
	if version == "" {
		t.note("%s: assuming Cyrus 3.6 or later; for an older version, use --backend %s=VERSION", file, file)
	}
	password = literalPassword(password)
	l := logins[name]
	if l == nil {
		l = &login{password: password}
		logins[name] = l
	}
	if l.password != password {
		t.note("%s: skipped, so this backend cannot log in: %s has another password there than in an earlier file", file, name)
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
			t.note("mupdate.peers: cannot resolve %s (%v), so as %s it may write records for any server. Add: %s", b.server, err, name,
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
