package merge

import (
	"cmp"
	"slices"
	"strings"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
)

// SASL says where Cyrus will look for the cluster's accounts: saslpasswd2 [-f Path] -u Realm.
type SASL struct {
	Path  string // empty for libsasl's default
	Realm string
	// OldRealm is set if the realm changes, so that Cyrus no longer finds the accounts that sasldb has in this one.
	OldRealm string
}

// mergeSASL lets accounts in sasldb log in with PLAIN, in addition to the site's own.
func (m *merger) mergeSASL() {
	// Cyrus passes servername to sasl_server_new, which makes it the realm of logins without a domain.
	sasl := &m.result.SASL
	sasl.Realm = m.want.Name
	if old := cmp.Or(m.Option("servername"), m.host.Hostname); old != "" && old != sasl.Realm {
		sasl.OldRealm = old
		m.note("servername changes from %q to %q, and with it the realm of sasldb. Accounts that sasldblistusers2 shows in the old realm "+
			"cannot log in directly to this server until you create them again with saslpasswd2 -u %s.", old, sasl.Realm, sasl.Realm)
	}

	if m.host.HasAccounts {
		return
	}

	for i, s := range m.serving {
		path := m.value(s.scope(), "sasl_sasldb_path")
		if i == 0 {
			sasl.Path = path
		}
		if path != sasl.Path {
			m.refuseOption(s.scope(), "sasl_sasldb_path", "services "+m.serving[0].Name+" and "+s.Name+" use different password databases",
				"Use one file for both, or add the server manually (docs/reference/backend-manual-setup.md)")
		}
		m.checkPasswordMethod(s.scope())
	}

	if sasl.Path == "" && m.host.NewSASLDB != "" {
		sasl.Path = m.host.NewSASLDB
		for _, in := range m.scopesOf("sasl_sasldb_path") {
			m.set(in, "sasl_sasldb_path", sasl.Path)
		}
		m.note("This host has no sasldb, so it gets %s. Give saslpasswd2 and sasldblistusers2 that path with -f.", sasl.Path)
	}

	for _, s := range m.serving {
		m.enableSASLDB(s.scope())
	}
}

func (s *Server) lists(in scope, name, word string) bool {
	return slices.ContainsFunc(syntax.Words(s.value(in, name)), func(w string) bool { return strings.EqualFold(w, word) })
}

// checkPasswordMethod refuses a setup in which auxprop, or the cluster's accounts, would let others in.
func (m *merger) checkPasswordMethod(in scope) {
	const method = "sasl_pwcheck_method"
	const byHand = "create the cluster's accounts in your own password store and add the server manually (docs/reference/backend-manual-setup.md)"
	otherStore := slices.ContainsFunc(m.options(in.conf), func(o *syntax.Option) bool {
		key := strings.TrimPrefix(o.Key, in.prefix)
		return key == "sasl_sql_select" || key == "sasl_ldapdb_uri"
	})

	switch {
	case m.lists(in, method, "alwaystrue"):
		m.refuseOption(in, method, "alwaystrue accepts any password, also for the cluster's administrator", "Use a method that checks passwords")
	case m.lists(in, method, "auxprop"):
	case m.lists(in, method, "auxprop-hashed"):
		m.refuseOption(in, method, "the cluster's accounts need auxprop, which would accept a stored hash as a password", "Keep the line, "+byHand)
	case m.enabled(in, "sasl_auto_transition"):
		m.refuseOption(in, "sasl_auto_transition", "the cluster's accounts need auxprop, which would accept the old passwords that this option copies to sasldb",
			"Turn it off and delete the copies with saslpasswd2 -d, or "+byHand)
	case otherStore && !strings.EqualFold(m.value(in, "sasl_auxprop_plugin"), "sasldb"):
		m.refuseOption(in, method, "the cluster's accounts need auxprop, which would also accept passwords from the configured SQL or LDAP plugin",
			"Add auxprop yourself if that is intended, or "+byHand)
	}
}

func (m *merger) enableSASLDB(in scope) {
	// sasldb comes first, so that the cluster's logins neither wait for the site's password server nor count as failures there.
	for _, need := range [][2]string{{"sasl_pwcheck_method", "auxprop"}, {"sasl_auxprop_plugin", "sasldb"}} {
		name, word := need[0], need[1]
		if o := m.lookup(in, name); o != nil && !m.lists(in, name, word) {
			m.set(in, name, word+" "+o.Value)
			m.note("%s:%d: %s gains %s for the cluster's accounts. Any other account in sasldb can then log in too: check with sasldblistusers2.",
				o.File, o.Line, o.Key, word)
		}
	}

	if o := m.lookup(in, "sasl_mech_list"); o != nil && !m.lists(in, "sasl_mech_list", "PLAIN") {
		m.addWord(in, "sasl_mech_list", "PLAIN")
		m.note("%s:%d: %s gains PLAIN for the cluster's logins. Other clients can then use it too.", o.File, o.Line, o.Key)
	}
}

// mergeClientMechs lets Cyrus log in with the cluster's passwords, and keeps a site's own Kerberos between its backends.
func (m *merger) mergeClientMechs(in scope, w cyrusconf.Option) {
	listed := func(mech string) bool { return m.lists(in, w.Name, mech) }

	switch o := m.lookup(in, w.Name); {
	case o == nil && m.lookup(in, "proxy_password") == nil: // Cyrus may have a ticket instead
	case o == nil:
		m.set(in, w.Name, w.Value)
		if m.member {
			m.note("%s keeps Cyrus from using Kerberos at other servers. If Cyrus has a ticket for them, first add this line: %[1]s: GSSAPI %s", w.Name, w.Value)
		}
	case !slices.ContainsFunc([]string{"SCRAM-SHA-256", "SCRAM-SHA-1", "PLAIN"}, listed):
		m.addWord(in, w.Name, "PLAIN")
		m.note("%s:%d: %s gains PLAIN for the login at the agent. Cyrus still prefers a stronger mechanism where it is offered.", o.File, o.Line, o.Key)
	}
}
