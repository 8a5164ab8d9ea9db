package cyrusimport

import (
	"cmp"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"murder/internal/config"
	"murder/internal/textfile"
)

// option takes over one option of an imapd.conf, or says why not.
func (t *translation) option(o Option) {
	if o.Value == "" {
		t.left(o, "is empty")
		return
	}
	c, v := t.in.Config, o.Value
	switch {
	case t.known[o.Key] != nil:
		if why := t.known[o.Key](v); why != "" {
			t.left(o, why)
		}
	case o.Key == "virtdomains":
		on, plain := cyrusBool(v)
		if c.Namespace.VirtDomains = on || !plain; on {
			t.left(o, "domains by the address of the connection are not supported, taken as userid")
		}
	case o.Key == "proxy_password":
		t.in.Config.Backends.Default.PasswordFile = t.secret("backends", v)
	case o.Key == "sasl_mech_list":
		c.Users.Mechs = t.mechs(o, config.ServerMechs())
	case o.Key == "force_sasl_client_mech":
		c.Backends.Default.Mechs = t.mechs(o, config.ClientMechs())
	case slices.Contains(cyrusJoined, o.Key):
	case o.Key == "auth_mech" && v == "unix":
		c.Users.GroupsFile = "/etc/group"
	case o.Key == "mupdate_config" && v != "standard":
		t.left(o, "only standard is supported: the machines of a "+v+" murder must become backends and frontends first")
	case slices.Contains(cyrusNotNeeded, o.Key), strings.HasPrefix(o.Key, "partition-"), strings.HasPrefix(o.Key, "metapartition-"):
	case cyrusLost[o.Key] != "" && cyrusOff(v):
	case t.perBackend(o):
	default:
		why := cyrusLost[o.Key]
		switch {
		case why == "" && strings.HasPrefix(o.Key, "ldap_"):
			why = "users.ldap asks a directory"
		case why == "":
			why = "no counterpart here"
		}
		t.left(o, why)
	}
}

// clean makes the values text, and writes out the directory that they may begin with.
func (t *translation) clean() {
	for _, key := range slices.Sorted(maps.Keys(t.options)) {
		o := t.options[key]
		if secretName.MatchString(key) && !slices.Contains(cyrusJoined, key) {
			continue // Cyrus sends the octets as they are
		}
		text, guessed := textfile.UTF8(o.Value)
		if guessed {
			t.note("%s:%d: %s: is not in UTF-8 and is taken for Windows-1252 (Latin-1)", o.File, o.Line, o.Key)
		}
		if below, ok := strings.CutPrefix(text, "{configdirectory}"); ok {
			text = t.options["configdirectory"].Value + below
		}
		o.Value = text
		t.options[key] = o
	}
}

// general takes what holds for the IMAP service alone for all services, where nothing is said for all.
//
// Cyrus: an option may begin with a service's name from cyrus.conf.
func (t *translation) general() {
	for _, key := range slices.Sorted(maps.Keys(t.options)) {
		service, option, _ := strings.Cut(key, "_")
		if service != "imap" && service != "imaps" || t.known[key] != nil || !t.takes(option) {
			continue
		}
		o := t.options[key]
		delete(t.options, key)
		if said, twice := t.options[option]; twice {
			t.note("%s:%d: %s: left out: what %s says holds for all services here", o.File, o.Line, key, said.Key)
			continue
		}
		t.note("%s:%d: %s: holds for all services here", o.File, o.Line, key)
		t.options[option] = Option{option, o.Value, o.File, o.Line}
	}
}

// takes reports whether an option has a counterpart.
func (t *translation) takes(option string) bool {
	return t.known[option] != nil || slices.Contains(cyrusJoined, option) || option == "sasl_mech_list" || option == "virtdomains"
}

// cyrusJoined are options that mean something together only.
var cyrusJoined = []string{
	"sasl_pwcheck_method", "sasl_saslauthd_path", "tls_server_cert", "tls_cert_file", "tls_server_key", "tls_key_file",
	"tls_client_ca_file", "tls_ca_file", "tls_client_certs", "tls_client_cert", "tls_client_key", "tls_versions", "tls_required", "client_bind", "client_bind_name",
	"proxyd_disable_mailbox_referrals", "proxyd_allow_status_referral",
}

// cyrusNotNeeded are options that say how Cyrus itself works, or what follows from the cluster.
var cyrusNotNeeded = []string{
	"configdirectory", "defaultpartition", "mupdate_config", "mupdate_server", "mupdate_port", "mupdate_authname", "mupdate_username",
	"mupdate_password", "mupdate_realm", "mupdate_retry_delay", "mupdate_connections_max", "mupdate_workers_maxspare", "mupdate_workers_minspare",
	"mupdate_workers_start", "mupdate_workers_max", "mboxlist_db", "mboxlist_db_path", "proc_path", "mboxname_lockpath", "tls_sessions_db",
	"tls_session_timeout", "ptscache_db", "duplicate_db", "statuscache_db", "syslog_prefix", "syslog_facility", "umask", "lmtpsocket", "idlesocket",
	"notifysocket", "sasl_auto_transition", "improved_mboxlist_sort", "hashimapspool", "fulldirhash", "sieveusehomedir", "sievedir", "allowapop",
	"popminpoll", "proxy_compress", "client_timeout",
}

// cyrusLost says what to do about options that cannot be taken over.
var cyrusLost = map[string]string{
	"allowanonymouslogin": "anonymous logins are not possible",
	"loginrealms":         "realms are not supported: virtdomains is",
	"autocreate_quota":    "see imap.autocreate",
	"autocreatequota":     "see imap.autocreate",
	"autocreate_post":     "see lmtp.unknown_user_backend",
	"createonpost":        "see lmtp.unknown_user_backend",
	"defaultserver":       "see imap.place_on",
	"tls_client_ca_dir":   "name a file in tls.client_ca_file",
	"tls_server_ca_dir":   "name a file in backends.default.ca_file",
	"proxy_realm":         "write it into backends.default.authname as name@realm",
	"allowusermoves":      "moves are made on the backends",
	"newsgroups":          "the backends say which mailboxes are newsgroups",
	"sasl_minimum_layer":  "TLS is always asked for unless allow_plaintext is set",
}

func (t *translation) left(o Option, why string) {
	value := "..."
	if harmless(o) {
		value = o.Value
	}
	t.note("%s:%d: %s: %s: %s", o.File, o.Line, o.Key, value, why)
}

var (
	secretName    = regexp.MustCompile(`pass|pw|pin|secret|key|token|cred`)
	harmlessValue = regexp.MustCompile(`^[0-9]{1,6}[a-zA-Z]{0,2}$`)
)

// harmless reports whether a value may be shown. Cyrus, SASL plug-ins and other services that share the file have
// secrets under many names, so only numbers, yes and no are, and what we know.
func harmless(o Option) bool {
	_, truth := cyrusBool(o.Value)
	return truth || cyrusLost[o.Key] != "" || o.Key == "virtdomains" || slices.Contains(cyrusJoined, o.Key) || harmlessValue.MatchString(o.Value) && !secretName.MatchString(o.Key)
}

// mechs returns the mechanisms of a list that there are here, and notes the others.
func (t *translation) mechs(o Option, known []string) []string {
	var here, lost []string
	for _, mech := range upperFields(o.Value) {
		if slices.Contains(known, mech) {
			here = append(here, mech)
		} else {
			lost = append(lost, mech)
		}
	}
	if len(lost) > 0 {
		t.note("%s:%d: %s: %s left out: there is no such mechanism here", o.File, o.Line, o.Key, strings.Join(lost, " "))
	}
	return here
}

func upperFields(s string) []string { return strings.Fields(strings.ToUpper(s)) }

// shortHostOption has what Cyrus calls a backend in options: its name up to the first dot.
var shortHostOption = regexp.MustCompile(`^([a-z0-9-]+)_(password|mechs|client_cert|client_key)$`)

// cyrusOthers are words that stand before _password and its like without being backends.
var cyrusOthers = []string{"ldap", "mupdate", "proxy", "restore", "sasl", "sql", "sync", "tls", "smtp"}

// perBackend takes over SHORTHOST_password and its like. The short name is all that Cyrus gives, and
// the name in the map is longer.
//
// Cyrus: backend_authenticate.
func (t *translation) perBackend(o Option) bool {
	found := shortHostOption.FindStringSubmatch(o.Key)
	if found == nil || slices.Contains(cyrusOthers, found[1]) {
		return false
	}
	host, c := found[1], t.in.Config
	if c.Backends.Servers == nil {
		c.Backends.Servers = map[string]config.Backend{}
	}
	b, seen := c.Backends.Servers[host]
	switch found[2] {
	case "password":
		b.PasswordFile = t.secret(host, o.Value)
	case "mechs":
		b.Mechs = t.mechs(o, config.ClientMechs())
	case "client_cert":
		b.CertFile = o.Value
		b.KeyFile = cmp.Or(b.KeyFile, o.Value)
	case "client_key":
		b.KeyFile = o.Value
	}
	c.Backends.Servers[host] = b
	if !seen {
		t.note("%s:%d: backends.servers.%s: replace %s by the whole servername of that backend", o.File, o.Line, host, host)
	}
	return true
}

// secret gives a password a file.
func (t *translation) secret(name, value string) string {
	path := filepath.Join(t.dir, name+".password")
	t.in.Secrets[path] = value
	return path
}
