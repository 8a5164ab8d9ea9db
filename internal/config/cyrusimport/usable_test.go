package cyrusimport

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"murder/internal/config"
)

// imported writes text into an imapd.conf, in which DIR is a directory with files, and imports it.
func imported(t *testing.T, text, services string) (in Imported, dir string) {
	t.Helper()
	dir = t.TempDir()
	for _, name := range []string{"a.pem", "a.key", "b.pem", "b.key", "ca.pem"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(dir, "imapd.conf")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600); err != nil {
		t.Fatal(err)
	}
	options, err := ReadIMAPDConf(file)
	if err != nil {
		t.Fatal(err)
	}
	list, err := ReadCyrusConf(strings.NewReader(services))
	if err != nil {
		t.Fatal(err)
	}
	return translated(t, options, list, dir), dir
}

func translated(t *testing.T, options []Option, services []Service, secretsDir string) Imported {
	t.Helper()
	in, err := Translate(options, services, secretsDir)
	if err != nil {
		t.Fatal(err)
	}
	return in
}

// usable checks that a configuration has no fault when it is written and read.
func usable(t *testing.T, name string, in Imported) {
	t.Helper()
	for path, secret := range in.Secrets {
		if err := os.WriteFile(path, []byte(secret), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	if err := in.Config.Dump(&b, true, false); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "murderd.toml")
	if err := os.WriteFile(file, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, tolerated, err := config.Examine(file); err != nil || len(tolerated) > 0 {
		t.Errorf("%s: %v %v in\n%s", name, err, tolerated, b.String())
	}
}

const twoServices = "SERVICES {\n imap cmd=\"proxyd\" listen=\"imap\"\n imaps cmd=\"proxyd -s\" listen=\"imaps\" # TLS\n}\n"

// What the import writes can be used as it is, whatever it comes from.
func TestImportIsUsable(t *testing.T) {
	for name, text := range map[string]string{
		"nothing":           "",
		"frontend":          "mupdate_server: m\nproxy_authname: fe\nproxy_password: x\n",
		"backend":           "mupdate_server: m\nmupdate_authname: be1\nmupdate_password: x\nproxyservers: fe\nservername: be1.example.net\n",
		"key within":        "tls_server_cert: DIR/a.pem\n",
		"two certificates":  "tls_server_cert: DIR/a.pem,DIR/b.pem\ntls_server_key: DIR/a.key,DIR/b.key\n",
		"TLS off":           "tls_server_cert: disabled\ntls_server_key: disabled\nmupdate_server: m\n",
		"TLS off, in clear": "tls_server_cert: disabled\nallowplaintext: yes\nmupdate_server: m\n",
		"old names":         "tls_cert_file: DIR/a.pem\ntls_key_file: DIR/a.key\ntls_ca_file: DIR/ca.pem\n",
		"for backends":      "mupdate_server: m\ntls_client_cert: DIR/a.pem\nbe7_client_cert: DIR/b.pem\nbe7_client_key: DIR/b.key\nbe7_mechs: PLAIN DIGEST-MD5\n",
		"unknown placement": "mupdate_server: m\nserverlist_select_mode: best\nadmins: root\n",
		"mechanisms":        "mupdate_server: m\nsasl_mech_list: CRAM-MD5 plain\nforce_sasl_client_mech: NTLM\n",
		"of one service":    "imap_tls_server_cert: DIR/a.pem\nlmtp_tls_server_cert: disabled\n",
		"bound":             "mupdate_server: m\nclient_bind: yes\nclient_bind_name: fe1.example.net\n",
		"no passwords":      "mupdate_server: m\nsasl_pwcheck_method: auxprop\n",
		"referrals":         "mupdate_server: m\nsieve_allowreferrals: yes\nproxyd_disable_mailbox_referrals: no\nproxyd_allow_status_referral: yes\n",
	} {
		for _, services := range []string{"", twoServices} {
			in, dir := imported(t, text, services)
			in.Complete()
			usable(t, name, in)
			if want := map[string]string{"of one service": dir + "/a.pem"}[name]; want != "" && in.Config.TLS.CertFile != want {
				t.Errorf("%s: certificate %q", name, in.Config.TLS.CertFile)
			}
			if strings.Contains(name, "placement") && (len(in.Config.Users.Admins) != 1 || !strings.Contains(strings.Join(in.Notes, "\n"), "imap.placement: left out")) {
				t.Errorf("%s: %v", name, in.Notes)
			}
		}
	}
}

// Who is sent to the backends now is told what it takes here.
func TestImportedReferrals(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "proxyd_disable_mailbox_referrals: yes\nproxyd_allow_status_referral: yes\n": "",
		"proxyd_disable_mailbox_referrals: no\n": "imap.referrals: ", "proxyd_allow_status_referral: 1\n": "imap.referrals: ", "sieve_allowreferrals: on\n": "sieve.referrals: ",
	} {
		in, _ := imported(t, "mupdate_server: m\n"+text, "")
		if c := in.Config; c.IMAP.Referrals != strings.HasPrefix(want, "imap") || c.Sieve.Referrals != strings.HasPrefix(want, "sieve") {
			t.Errorf("%q: IMAP %v, ManageSieve %v", text, c.IMAP.Referrals, c.Sieve.Referrals)
		}
		in.Complete()
		if notes := strings.Join(in.Notes, "\n"); !strings.Contains(notes, want) || strings.Contains(notes, "public name") != (want != "") {
			t.Errorf("%q: %s", text, notes)
		}
	}
}

// Lines go on, order means nothing, and an editor leaves no trace.
func TestImportedOptions(t *testing.T) {
	const text = "admins: root \\\n\tpostmaster:x\n# a comment \\\nadmins: nobody\nsasl_saslauthd_path: /run/x/mux\nsasl_pwcheck_method: auxprop saslauthd\n" +
		"tls_server_key: DIR/a.key,DIR/b.key\ntls_server_cert: DIR/a.pem,DIR/b.pem\ntimeout: 1d2h\nsharedprefix: Für alle\nsasl_mech_list: plain Digest-MD5 \\\nLOGIN\nvirtdomains: userid\n"
	for name, variant := range map[string]string{"as it is": text, "marked": "\uFEFF" + text, "of Windows": strings.ReplaceAll(text, "\n", "\r\n"),
		"unused Latin-1": "# M\xfcller\npostmaster: M\xfcller\nproxy_password: gr\xfcn\n" + text, "blanks": strings.ReplaceAll(text, "\n", "  \n")} {
		in, dir := imported(t, variant, "")
		c := in.Config
		if !slices.Equal(c.Users.Admins, []string{"root", "postmaster:x"}) || !slices.Equal(c.Users.Mechs, []string{"PLAIN", "LOGIN"}) || c.Users.Saslauthd != "/run/x/mux" ||
			c.TLS.CertFile != dir+"/a.pem" || c.TLS.KeyFile != dir+"/a.key" || c.IMAP.IdleTimeout.Hours() != 26 || c.Namespace.SharedPrefix != "Für alle" || !c.Namespace.VirtDomains {
			t.Errorf("%s: %+v %+v %v %q", name, c.Users, c.TLS, c.IMAP.IdleTimeout, c.Namespace.SharedPrefix)
		}
		notes := strings.Join(in.Notes, "\n")
		for _, want := range []string{"DIGEST-MD5 left out", "b.pem left out"} {
			if !strings.Contains(notes, want) {
				t.Errorf("%s: %s is missing in\n%s", name, want, notes)
			}
		}
	}
}

func TestImportRefusesOtherEncodings(t *testing.T) {
	const want = "imapd.conf:3: sharedprefix: not UTF-8: save the file as UTF-8"
	_, err := Translate([]Option{{File: "imapd.conf", Line: 3, Key: "sharedprefix", Value: "F\xfcr alle"}}, nil, "/secrets")
	if err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}

	backend := Backend{Options: []Option{{File: "be1.conf", Line: 1, Key: "servername", Value: "b\xfcro"}}}
	if err := new(Imported).AddBackends([]Backend{backend}, "/secrets", nil); err == nil || !strings.HasPrefix(err.Error(), "be1.conf:1: servername: not UTF-8") {
		t.Errorf("a backend's file: %v", err)
	}
}

// Secrets have many names, and few of them belong to backends.
func TestImportShowsNoSecret(t *testing.T) {
	var text strings.Builder
	for _, key := range []string{"ldap_password", "ldap_sasl_password", "mupdate_password", "restore_password", "smtp_auth_password", "sync_password", "west_sync_password",
		"sql_passwd", "sasl_sql_passwd", "sasl_ldapdb_pw", "srs_secrets", "sasl_mongodb_uri", "spnego_token", "our_own_thing", "proxy_password", "be3_password"} {
		text.WriteString(key + ": fliederbusch\n")
	}
	text.WriteString("sieve_passwd: 4711\n")
	in, _ := imported(t, text.String(), "")
	var b bytes.Buffer
	if err := in.Config.Dump(&b, true, false); err != nil {
		t.Fatal(err)
	}
	if shown := b.String() + strings.Join(in.Notes, "\n"); strings.Contains(shown, "fliederbusch") || strings.Contains(shown, "4711") {
		t.Error(shown)
	}
	if len(in.Config.Backends.Servers) != 1 || in.Config.Backends.Servers["be3"].PasswordFile == "" || len(in.Secrets) != 2 {
		t.Errorf("%+v %d", in.Config.Backends.Servers, len(in.Secrets))
	}
}

func TestImportedRole(t *testing.T) {
	const frontend, backend = "mupdate_server: m\n", "mupdate_server: m\nproxyservers: fe\n"
	for _, c := range []struct{ options, services, want string }{
		{"", "", config.Coordinator}, {frontend, "", config.Frontend}, {backend, "", config.Agent}, {backend, "SERVICES {\n imap cmd=\"imapd\" listen=\"imap\"\n}\n", config.Agent},
		{frontend, "SERVICES {\n mupdate cmd=\"mupdate -m\" listen=3905\n imap cmd=\"proxyd\" listen=\"imap\"\n}\n", config.Both},
		{"mupdate_config: unified\n" + backend, "services {\n imap cmd=\"/usr/sbin/cyrus imapd\" listen=\"imap\"\n}\n", config.Frontend},
	} {
		if in, _ := imported(t, c.options, c.services); in.Config.Node.Role != c.want {
			t.Errorf("%q with %q: %s, want %s", c.options, c.services, in.Config.Node.Role, c.want)
		}
	}
}

// Service names are the host's, then Cyrus's.
func TestServicePorts(t *testing.T) {
	for listen, want := range map[string]string{"imap": ":143", "*:imaps": ":993", "[2001:db8::7]:pop3": "[2001:db8::7]:110", "192.0.2.7:managesieve": "192.0.2.7:4190",
		"smmap": ":2004", "localhost:mupdate": "localhost:3905", "2424": ":2424", "/run/x": "/run/x", "": "", "nosuchservice": "", "70000": ""} {
		if got, err := (Service{Listen: listen}).address(); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q %v, want %q", listen, got, err, want)
		}
	}
}

// Each service of a Murder's frontend has an answer, under its program's old name and the new one.
func TestServicesOfAFrontend(t *testing.T) {
	for _, names := range [][3]string{{"proxyd", "pop3proxyd", "lmtpproxyd"}, {"imapd", "pop3d", "lmtpd"}} {
		in, _ := imported(t, "mupdate_server: m\nnewsprefix: news\ntls_server_cert: /c.pem\ntls_server_key: /k.pem\n", strings.NewReplacer("IMAPD", names[0], "POP3D", names[1], "LMTPD", names[2]).Replace(`
SERVICES {
  mupdate   cmd="mupdate" listen=3905 prefork=1
  imap      cmd="IMAPD" listen="imap" prefork=0
  imaps     cmd="IMAPD -s" listen="imaps"
  pop3      cmd="POP3D" listen="pop3"
  pop3s     cmd="POP3D -s" listen="pop3s"
  kpop      cmd="POP3D -k" listen="kpop"
  nntp      cmd="nntpd" listen="nntp"
  nntps     cmd="nntpd -s" listen="nntps"
  sieve     cmd="timsieved" listen="sieve"
  lmtp      cmd="LMTPD -a" listen="lmtp"
  lmtpunix  cmd="LMTPD" listen="/run/cyrus/lmtp"
}
`))
		c := in.Config
		for what, addrs := range map[string][2][]string{
			"mupdate": {c.MUPDATE.Listen, {":3905"}}, "imap": {c.IMAP.Listen, {":143"}}, "imaps": {c.IMAP.ListenTLS, {":993"}},
			"pop3 and kpop": {c.POP3.Listen, {":110", ":1109"}}, "pop3s": {c.POP3.ListenTLS, {":995"}},
			"nntp": {c.NNTP.Listen, {":119"}}, "nntps": {c.NNTP.ListenTLS, {":563"}}, "sieve": {c.Sieve.Listen, {":4190"}},
			"lmtp": {c.LMTP.Listen, {":2003", "/run/cyrus/lmtp"}},
		} {
			if !slices.Equal(addrs[0], addrs[1]) {
				t.Errorf("%s: %q, want %q", what, addrs[0], addrs[1])
			}
		}
		if notes := strings.Join(in.Notes, "\n"); c.NNTP.Prefix != "news" || !strings.Contains(notes, "GSSAPI") || !strings.Contains(notes, "lmtp.trusted_networks") || strings.Contains(notes, "no counterpart") {
			t.Errorf("newsprefix %q, notes:\n%s", c.NNTP.Prefix, notes)
		}
	}
}
