package cyrusimport

import (
	"cmp"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"murder/internal/config"
	"murder/internal/cyrusconf/syntax"
)

// access translates the options that decide who can log in, and how.
func (t *translation) access() {
	logins := where(t.services, Service.authenticates)
	unencrypted := where(logins, func(s Service) bool { return !s.has("s") })
	if len(unencrypted) == 0 {
		unencrypted = logins
	}
	t.in.Config.Users.AllowPlaintext = t.plaintext(unencrypted, "users.allow_plaintext")
	t.privileges(where(logins, func(s Service) bool { return s.protocol() != "lmtp" }))
	t.passwords(logins)
	t.groups(logins)
	t.clientMechs(logins)
	if t.in.Config.Node.Role == config.Both {
		logins = append(logins, t.of("mupdate")...)
	}
	t.certificates(logins)
}

// plaintext reports whether all services accept passwords without TLS. key is where the result goes.
func (t *translation) plaintext(scope []Service, key string) bool {
	allowed := t.pick(scope, allOn, "no", "allowplaintext")
	required := t.pick(scope, anyOn, "no", "tls_required")
	layer := t.pick(scope, longest, "0", "sasl_minimum_layer")
	if general := t.options["allowplaintext"]; on(general.Value) && !on(allowed.Value) {
		t.report(general, "overridden by "+allowed.Key+", so "+key+" is false")
	}
	result := on(allowed.Value)
	bits, err := strconv.Atoi(layer.Value)
	for _, o := range []struct {
		Option
		strict bool
	}{{required, on(required.Value)}, {layer, err != nil || bits > 0}} {
		if o.strict {
			result = false
			t.report(o.Option, "passwords need TLS, but SCRAM, which sends none, is accepted without TLS")
		}
	}
	if !result {
		t.note("%s: false, but unlike Cyrus, murderd accepts passwords without TLS from loopback addresses", key)
	}
	return result
}

// privileges translates who may act for other users, and who may deliver.
func (t *translation) privileges(scope []Service) {
	c := t.in.Config
	c.Users.Admins = words(t.pick(scope, common, "", "admins").Value)
	c.Users.Proxies = words(t.pick(scope, common, "", "proxyservers").Value)
	if c.Namespace.VirtDomains && slices.ContainsFunc(c.Users.Admins, func(name string) bool { return strings.Contains(name, "@") }) {
		t.note("users.admin_scope: unlike in Cyrus, the administrator of one domain can log in only for its users; \"all\" lifts that limit")
	}
	lmtp := t.of("lmtp")
	if logins := where(lmtp, Service.authenticates); len(logins) > 0 {
		lmtp = logins
	}
	o := t.pick(lmtp, common, "", "admins")
	deliver := words(o.Value)
	if !sameValue(o.Value, strings.Join(c.Users.Admins, " ")) {
		c.LMTP.Admins = deliver
	}
	if len(lmtp) > 0 && slices.ContainsFunc(c.Users.Admins, func(name string) bool { return !slices.Contains(deliver, name) }) {
		t.note("lmtp.admins: everyone in users.admins can also deliver mail by LMTP, which Cyrus did not allow")
	}
}

// passwords translates who checks them. libsasl tries its methods in turn.
func (t *translation) passwords(scope []Service) {
	method := t.pick(scope, firstSet, "", "sasl_pwcheck_method")
	path := t.pick(scope, firstSet, "", "sasl_saslauthd_path")
	methods := strings.Fields(strings.ToLower(method.Value))
	switch {
	case slices.Contains(methods, "saslauthd"):
		t.in.Config.Users.Saslauthd = cmp.Or(path.Value, "/run/saslauthd/mux")
		t.note("users.saslauthd: murderd's user needs access to the socket (on Debian, add it to the group sasl)")
		if len(methods) > 1 {
			t.report(method, "only saslauthd is used, so other users cannot log in until you add them to users.file")
		}
	case method.Value != "":
		t.report(method, "not supported: check passwords with users.file, users.ldap, users.sql, users.saslauthd or users.passthrough")
	case path.Value != "":
		t.report(path, "ignored, as in Cyrus: sasl_pwcheck_method does not name saslauthd")
	}
}

func (t *translation) groups(scope []Service) {
	mech, enabled := t.pick(scope, firstSet, "unix", "auth_mech"), t.pick(scope, allOn, "yes", "unix_group_enable")
	switch {
	case !strings.EqualFold(mech.Value, "unix"):
		t.report(mech, "not supported: group entries in ACLs and admins, including negative rights, do not match until users.ldap, users.sql or users.groups_file supplies the groups")
	case on(enabled.Value) && t.in.Config.Serves():
		t.in.Config.Users.GroupsFile = "/etc/group"
		t.note("users.groups_file: only the groups in /etc/group count; for groups that Cyrus got through NSS (LDAP, sssd), configure users.ldap")
	}
}

// clientMechs translates the SASL mechanisms offered to clients. An empty list offers all, so it is never the result
// of a restriction.
func (t *translation) clientMechs(scope []Service) {
	o := t.pick(scope, func(values []string) string {
		lists := slices.DeleteFunc(slices.Clone(values), func(v string) bool { return v == "" })
		if len(lists) == 0 {
			return ""
		}
		for i := range lists {
			lists[i] = strings.ToUpper(lists[i])
		}
		if mechs := common(lists); !strings.EqualFold(mechs, values[0]) {
			return mechs
		}
		return values[0]
	}, "", "sasl_mech_list")
	if o.Key == "" {
		return
	}
	u := &t.in.Config.Users
	if u.Mechs = t.mechs(o, config.ServerMechs()); len(u.Mechs) == 0 {
		t.onlyPlain()
	}
	if slices.Contains(u.Mechs, "GSSAPI") {
		t.report(o, "GSSAPI logins fail until you set users.kerberos.keytab and users.kerberos.realm")
	}
}

func (t *translation) onlyPlain() {
	t.in.Config.Users.Mechs = []string{"PLAIN"}
	t.note("users.mechs: none of the configured mechanisms can be used for all services, so PLAIN is offered instead")
}

// certificates translates TLS towards clients.
//
// Cyrus: tls_enabled and tls_init_serverengine; imapd.conf(5) for two certificates, and for a key in the certificate's file.
func (t *translation) certificates(scope []Service) {
	c := t.in.Config
	enabled := func(values []string) string {
		return prefer(values, func(v string) bool { return v != "" && !strings.EqualFold(v, "disabled") })
	}
	c.TLS.CertFile, c.TLS.KeyFile = t.pair(t.pick(scope, enabled, "", "tls_server_cert", "tls_cert_file"), t.pick(scope, enabled, "", "tls_server_key", "tls_key_file"))
	if c.TLS.CertFile != "" {
		t.note("tls.key_file: murderd's user needs read access to it and to tls.cert_file")
	}
	switch o := t.pick(scope, common, "tls1_2 tls1_3", "tls_versions"); {
	case !strings.Contains(o.Value, "tls1_2") && strings.Contains(o.Value, "tls1_3"):
		c.TLS.MinVersion = "1.3"
	case !sameValue(o.Value, "tls1_2 tls1_3"):
		t.report(o, "TLS 1.2 and 1.3 are offered, and no older version")
	}
	t.clientCertificates(scope)
}

func (t *translation) clientCertificates(scope []Service) {
	c := t.in.Config
	refused := false // whether some certificate login that we would accept fails in Cyrus
	mode := t.pick(scope, func(values []string) string {
		refused = slices.ContainsFunc(values, certificatesOff)
		if v := prefer(values, certificatesRequired); certificatesRequired(v) {
			return v
		}
		return prefer(values, func(v string) bool { return !certificatesOff(v) })
	}, "optional", "tls_client_certs")
	if certificatesOff(mode.Value) {
		return
	}
	file := t.pick(scope, func(values []string) string {
		refused = refused || slices.ContainsFunc(values, func(v string) bool { return v != values[0] })
		return firstSet(values)
	}, "", "tls_client_ca_file", "tls_ca_file")
	if !strings.EqualFold(file.Value, "disabled") {
		c.TLS.ClientCAFile = file.Value
	}
	if dir := t.pick(scope, firstSet, "", "tls_client_ca_dir", "tls_ca_path"); dir.Key != "" {
		t.report(dir, "not supported: add the CAs of client certificates to tls.client_ca_file, and any intermediate CA of the server's certificate to tls.cert_file")
	}
	if c.TLS.RequireClientCert = certificatesRequired(mode.Value); c.TLS.RequireClientCert && c.TLS.ClientCAFile == "" {
		c.TLS.ClientCAFile = filepath.Join(t.dir, "client-ca.pem")
		t.report(mode, "murderd does not start until the CAs of client certificates are in "+c.TLS.ClientCAFile)
	}
	if c.TLS.ClientCAFile == "" {
		return
	}
	if crl := t.pick(scope, firstSet, "", "tls_crl_file"); crl.Key != "" {
		refused = true
		t.report(crl, "not supported: a revoked client certificate passes the TLS handshake")
	}
	if !c.Serves() {
		return
	}
	c.Users.Certificate = []string{"cn"} // Cyrus: tls_start_servertls
	if !refused {
		return
	}
	if len(c.Users.Mechs) == 0 {
		c.Users.Mechs = config.ServerMechs()
	}
	if c.Users.Mechs = slices.DeleteFunc(c.Users.Mechs, func(m string) bool { return m == "EXTERNAL" }); len(c.Users.Mechs) == 0 {
		t.onlyPlain()
	}
	t.note("users.mechs: EXTERNAL is not offered, because it would accept certificates that Cyrus refused for some service; users need a password")
}

func certificatesOff(v string) bool { b, ok := syntax.Switch(v); return ok && !b }

func certificatesRequired(v string) bool { return strings.HasPrefix(strings.ToLower(v), "require") }

func (t *translation) pair(cert, key Option) (certFile, keyFile string) {
	if cert.Value == "" || strings.EqualFold(cert.Value, "disabled") || strings.EqualFold(key.Value, "disabled") {
		return "", ""
	}
	certFile, others, several := strings.Cut(cert.Value, ",")
	if several {
		t.report(cert, others+" left out: only one certificate is used")
	}
	keyFile, _, _ = strings.Cut(key.Value, ",")
	return strings.TrimSpace(certFile), cmp.Or(strings.TrimSpace(keyFile), strings.TrimSpace(certFile))
}

// words splits a list. An empty one is nil, so that it is not written to the file.
func words(list string) []string { return slices.Collect(strings.FieldsSeq(list)) }
