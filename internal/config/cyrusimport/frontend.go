package cyrusimport

import (
	"cmp"
	"slices"
	"strings"

	"murder/internal/config"
	"murder/internal/cyrusconf/syntax"
)

// hostRules is about access control that is in neither file.
const hostRules = "host: murderd does not read /etc/hosts.allow or /etc/hosts.deny: move any rules for Cyrus to the firewall. " +
	"Local users can read the mailbox map at admin.listen; set it to \"\" to prevent that"

// frontend translates the options of a host that serves mail clients.
func (t *translation) frontend() {
	c := t.in.Config
	for _, r := range rules(c) {
		t.apply(r)
	}
	t.keepalive()
	t.domains()
	t.access()
	t.backends()
	t.referrals()
	if c.Node.Role == config.Both {
		t.mupdate()
	}
	if !c.Serves() {
		return
	}
	t.backendPorts()
	if len(c.IMAP.PlaceOn) > 0 && t.pick(t.of("imap"), firstSet, "", "serverlist_select_mode").Key == "" {
		c.IMAP.Placement = "freespace-most" // Cyrus's default
	}
	if c.IMAP.MaxPerUser > 0 {
		t.note("imap.warm_for: cached connections count towards maxlogins_per_user on the backends: raise it there by two per frontend, or set warm_for = \"0s\"")
	}
	if c.Namespace.Alt || c.Namespace.UnixHierarchy {
		t.note("namespace: altnamespace = %t and unixhierarchysep = %t must match the backends (both are on by default since Cyrus 3.0; for an older file, use --cyrus-version)", c.Namespace.Alt, c.Namespace.UnixHierarchy)
	}
	t.note("cyr_deny: murderd has no deny list, so users denied on this host (cyr_deny -l) can log in again: lock their accounts, or run cyr_deny on their backends")
	t.note("%s", hostRules)
}

func (t *translation) domains() {
	ns := &t.in.Config.Namespace
	o := t.pick(t.of(""), firstSet, "off", "virtdomains")
	byAddress, isSwitch := syntax.Switch(o.Value)
	ns.VirtDomains = byAddress || !isSwitch
	if byAddress {
		t.report(o, "treated as userid: the domain is not derived from the server's address, so users must include it in their login names")
	}
	if ns.VirtDomains {
		ns.DefaultDomain = cmp.Or(ns.DefaultDomain, "internal") // Cyrus's default
	}
}

// backends translates how the frontend connects and logs in to them.
func (t *translation) backends() {
	c, all := t.in.Config, t.of("")
	be := &c.Backends.Default
	if o := t.pick(all, firstSet, "", "proxy_password"); o.Key != "" {
		be.PasswordFile = t.secret("backends", o.Value)
	}
	be.Mechs = t.mechs(t.pick(all, firstSet, "", "force_sasl_client_mech"), config.ClientMechs())
	be.CertFile, be.KeyFile = t.pair(t.pick(all, firstSet, "", "tls_client_cert"), t.pick(all, firstSet, "", "tls_client_key"))
	if on(t.pick(all, anyOn, "no", "client_bind").Value) {
		be.Bind = cmp.Or(t.pick(all, firstSet, "", "client_bind_name").Value, c.IMAP.Hostname)
		if be.Bind == "" {
			t.note("backends.default.bind: client_bind names no address, so the system chooses the source address: set it here")
		}
	}
	for _, o := range t.sorted() {
		t.perBackend(o)
	}
	if !c.Serves() {
		return
	}
	if be.Authname == "" {
		be.Authname = "proxy"
		t.note("backends.default.authname: \"proxy\" is Cyrus's default; it must be listed in proxyservers on the backends")
	}
	if be.PasswordFile == "" && be.CertFile == "" {
		t.note("backends.default.password_file: not set, so logins fail at any backend without a password of its own in backends.servers")
	}
	t.note("backends.default.tls: STARTTLS is required, while Cyrus also connected without it. If the backends have no TLS, all logins fail: " +
		"set tls = \"none\", and allow_plaintext = true unless they offer SCRAM")
	if be.CAFile == "" {
		t.note("backends.default.verify: the backends' certificates must be valid, while Cyrus accepted any: set ca_file if the system does not trust their CA")
	}
}

// backendPorts takes the backends' ports from /etc/services.
//
// Cyrus: backend_connect passes the protocol's service name to getaddrinfo.
func (t *translation) backendPorts() {
	be := &t.in.Config.Backends.Default
	for _, p := range []struct {
		name string
		port *int
	}{{"imap", &be.IMAP}, {"pop3", &be.POP3}, {"sieve", &be.Sieve}, {"nntp", &be.NNTP}, {"lmtp", &be.LMTP}} {
		switch port, err := lookupPort("tcp", p.name); {
		case err == nil && port != cyrusPorts[p.name]:
			*p.port = port
			t.note("backends.default.%s: port %d, from /etc/services on this host", p.name, port)
		case err != nil && len(t.of(p.name)) > 0:
			t.note("backends.default.%s: /etc/services on this host has no %[1]s, so port %d is used; change it if the backends listen elsewhere", p.name, cyrusPorts[p.name])
		}
	}
	if t.in.Config.Listens("http") {
		port, err := lookupPort("tcp", "http")
		if err != nil {
			port = 80
		}
		t.note("backends.default.http: Cyrus connected to port %d. murderd needs httpd -s on port 443 of the backends; with tls = \"none\", set http = %[1]d", port)
	}
}

// referrals translates which IMAP clients are sent to the backends.
//
// Cyrus: imapd refers those who ask for it unless that is disabled.
func (t *translation) referrals() {
	disabled := t.pick(t.of("imap"), anyOn, "", "proxyd_disable_mailbox_referrals")
	status := on(t.pick(t.of("imap"), allOn, "no", "proxyd_allow_status_referral").Value)
	imap := &t.in.Config.IMAP
	imap.Referrals = !on(disabled.Value) && (disabled.Key != "" || status)
	imap.ReferralStatus = imap.Referrals && status
}

// servedModules are the httpmodules that the HTTP frontend routes, always all of them.
var servedModules = []string{"caldav", "carddav", "webdav", "jmap"}

// servesHTTP reports whether an httpd service has a module that we route, and notes the differences.
func (t *translation) servesHTTP(s Service) bool {
	o := t.pick([]Service{s}, firstSet, "", "httpmodules")
	modules := strings.Fields(strings.ToLower(o.Value))
	lost := slices.DeleteFunc(slices.Clone(modules), func(m string) bool { return slices.Contains(servedModules, m) })
	gained := slices.DeleteFunc(slices.Clone(servedModules), func(m string) bool { return slices.Contains(modules, m) })
	if len(gained) == len(servedModules) {
		t.note("cyrus.conf: service %s (httpd) is skipped: httpmodules has none of %s, and nothing else is served", s.Name, strings.Join(servedModules, ", "))
		return false
	}
	if len(lost) > 0 {
		t.report(o, strings.Join(lost, ", ")+" not supported: clients must contact the backends for these")
	}
	if len(gained) > 0 {
		t.report(o, "requests for "+strings.Join(gained, ", ")+" are forwarded too: only httpmodules on the backends restricts them")
	}
	return true
}
