package cyrusimport

import (
	"cmp"
	"slices"
	"strings"

	"murder/internal/config"
)

// joined takes over the options that mean something together only, in whatever order they stand.
func (t *translation) joined() {
	t.passwords()
	t.certificates()
	t.referrals()
	if required, _ := t.first("tls_required"); on(required) {
		t.in.Config.Users.AllowPlaintext = false
	}
	if bind, _ := t.first("client_bind"); on(bind) {
		t.in.Config.Backends.Default.Bind, _ = t.first("client_bind_name")
	}
}

func on(value string) bool { b, _ := cyrusSwitch(value); return b }

// first returns the value of the first of several names that is set; the later ones are those of older versions.
func (t *translation) first(names ...string) (value string, o Option) {
	for _, name := range names {
		if o := t.options[name]; o.Value != "" {
			return o.Value, o
		}
	}
	return "", Option{}
}

// passwords says who checks them. libsasl asks its methods in turn.
func (t *translation) passwords() {
	method, o := t.first("sasl_pwcheck_method")
	path, at := t.first("sasl_saslauthd_path")
	methods := strings.Fields(strings.ToLower(method))
	switch {
	case slices.Contains(methods, "saslauthd"):
		t.in.Config.Users.Saslauthd = cmp.Or(path, "/run/saslauthd/mux")
		if len(methods) > 1 {
			t.left(o, "only saslauthd is asked; bring other users along in users.file")
		}
	case method != "":
		t.left(o, "users.file, ldap, sql, saslauthd or passthrough check passwords")
	case path != "":
		t.left(at, "sasl_pwcheck_method does not name saslauthd, so Cyrus does not ask it")
	}
}

// certificates takes over ours for clients and for backends.
//
// Cyrus: tls_enabled; imapd.conf(5) for two certificates, and for a key in the certificate's file.
func (t *translation) certificates() {
	c := t.in.Config
	cert, at := t.first("tls_server_cert", "tls_cert_file")
	key, _ := t.first("tls_server_key", "tls_key_file")
	c.TLS.CertFile, c.TLS.KeyFile = t.pair(cert, key, at)
	ca, _ := t.first("tls_client_ca_file", "tls_ca_file")
	if asked, _ := t.first("tls_client_certs"); !cyrusOff(asked) && !strings.EqualFold(ca, "disabled") {
		c.TLS.ClientCAFile = ca
	}
	cert, at = t.first("tls_client_cert")
	key, _ = t.first("tls_client_key")
	c.Backends.Default.CertFile, c.Backends.Default.KeyFile = t.pair(cert, key, at)
	if versions, _ := t.first("tls_versions"); strings.Contains(versions, "tls1_3") && !strings.Contains(versions, "tls1_2") {
		c.TLS.MinVersion = "1.3"
	}
}

func (t *translation) pair(cert, key string, at Option) (certFile, keyFile string) {
	if cert == "" || strings.EqualFold(cert, "disabled") || strings.EqualFold(key, "disabled") {
		return "", ""
	}
	cert, others, several := strings.Cut(cert, ",")
	if several {
		t.note("%s:%d: %s: %s left out: one certificate is used", at.File, at.Line, at.Key, others)
	}
	key, _, _ = strings.Cut(key, ",")
	return strings.TrimSpace(cert), cmp.Or(strings.TrimSpace(key), strings.TrimSpace(cert))
}

// agent makes the configuration of what stands beside a backend, which itself goes on as it is.
func (t *translation) agent() {
	name, _ := t.first("mupdate_authname", "mupdate_username")
	id := config.Identity{Role: "backend"}
	if server, _ := t.first("servername"); server != "" {
		id.Servers = []string{server}
	}
	if password, _ := t.first("mupdate_password"); name != "" && password != "" {
		if strings.ContainsRune("${", rune(password[0])) {
			password = "{PLAIN}" + password // or it is taken for a hash
		}
		id.PasswordFile = t.secret("mupdate", password)
		t.in.Config.MUPDATE.Identities = map[string]config.Identity{name: id}
	}
	t.note("node.role: this is a backend, and stays one of Cyrus's. murderd runs beside it as agent: in imapd.conf write mupdate_server: localhost")
}

// check notes what the files of Cyrus cannot say.
func (t *translation) check() {
	c := t.in.Config
	if len(c.MUPDATE.Identities) == 0 {
		t.note("mupdate.identities: Cyrus let every admin and mupdate login in; name each backend here, with its password")
	}
	if c.Serves() && c.Backends.Default.Authname == "" {
		c.Backends.Default.Authname = "proxy"
		t.note("backends.default.authname: is Cyrus's default; the identity must stand in proxyservers of the backends")
	}
	if c.Serves() && len(c.IMAP.PlaceOn) > 0 && t.options["serverlist_select_mode"].Value == "" {
		c.IMAP.Placement = "freespace-most" // Cyrus: the default of serverlist_select_mode
	}
	if c.Serves() && c.Backends.Default.CAFile == "" {
		t.note("backends.default.verify: Cyrus took any certificate of a backend. Here it must be valid: name those who signed it in ca_file, if the system does not know them")
	}
	if c.Serves() && c.IMAP.MaxPerUser > 0 {
		t.note("imap.warm_for: connections that are kept for a user count in maxlogins_per_user of his backend: raise it there by two for each frontend, or set warm_for = \"0s\"")
	}
	for _, key := range []struct {
		name string
		here bool
	}{{"altnamespace", c.Namespace.Alt}, {"unixhierarchysep", c.Namespace.UnixHierarchy}} {
		if key.here {
			t.note("namespace.%s is on: make sure that it is on the backends too", key.name)
		}
	}
}

// Complete fills in what the files of Cyrus leave open, so that murderd starts with the result, and notes it.
// Files that it names may be missing.
func (in *Imported) Complete() {
	c := in.Config
	if c.Serves() && c.Users.File == "" && c.Users.Saslauthd == "" {
		c.Users.PassThrough = true
		in.note("users.passthrough", "the backends check passwords; or make users.file with murderctl user add, or set users.saslauthd")
	}
	if c.TLS.CertFile == "" {
		in.withoutCertificate()
	}
	c.LMTP.Listen = in.sockets("lmtp.listen", c.LMTP.Listen, "/run/murder/lmtp.sock")
	c.Socketmap.Listen = in.sockets("socketmap.listen", c.Socketmap.Listen, "/run/murder/socketmap.sock")
	for _, p := range c.ResetInvalid() {
		in.note(p.Key, "left out: "+p.Message)
	}
}

func (in *Imported) note(key, text string) { in.Notes = append(in.Notes, key+": "+text) }

// withoutCertificate keeps listeners from the network by which nobody could log in.
func (in *Imported) withoutCertificate() {
	c := in.Config
	for _, l := range []struct {
		key   string
		addrs *[]string
		tls   bool
	}{
		{"imap.listen", &c.IMAP.Listen, false}, {"pop3.listen", &c.POP3.Listen, false}, {"sieve.listen", &c.Sieve.Listen, false},
		{"nntp.listen", &c.NNTP.Listen, false}, {"nntp.listen_tls", &c.NNTP.ListenTLS, true},
		{"imap.listen_tls", &c.IMAP.ListenTLS, true}, {"pop3.listen_tls", &c.POP3.ListenTLS, true},
	} {
		was := *l.addrs
		var now []string
		for _, addr := range was {
			if l.tls {
				continue
			}
			if !config.Loopback(addr) && !c.Users.AllowPlaintext {
				addr = "127.0.0.1" + addr[strings.LastIndexByte(addr, ':'):]
			}
			now = append(now, addr)
		}
		if !slices.Equal(was, now) {
			*l.addrs = slices.Compact(now)
			in.Later = append(in.Later, l.key+" = "+config.ListLiteral(was))
			in.note(l.key, "needs a certificate: with tls.cert_file and tls.key_file make it "+config.ListLiteral(was))
		}
	}
}

// sockets puts unix sockets where murderd may make them: the directories of Cyrus's belong to another user, or are gone.
func (in *Imported) sockets(key string, addrs []string, here string) []string {
	now := slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return strings.HasPrefix(addr, "/") })
	if len(now) == len(addrs) {
		return addrs
	}
	for _, addr := range addrs {
		if strings.HasPrefix(addr, "/") && addr != here {
			in.note(key, "the socket is "+here+" now, no longer "+addr+": tell the MTA, which must be let in")
		}
	}
	return append(now, here)
}

// referrals says which clients are sent to the backends. ManageSieve's have an option of their own.
//
// Cyrus: imapd refers those who ask for it unless it is told not to.
func (t *translation) referrals() {
	disabled, _ := t.first("proxyd_disable_mailbox_referrals")
	status, _ := t.first("proxyd_allow_status_referral")
	imap := &t.in.Config.IMAP
	imap.Referrals = !on(disabled) && (disabled != "" || on(status))
	imap.ReferralStatus = imap.Referrals && on(status)
}
