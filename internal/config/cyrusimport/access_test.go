package cyrusimport

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"murder/internal/config"
)

// TestMain replaces the host's /etc/services.
func TestMain(m *testing.M) {
	lookupPort = portsWith(nil)
	os.Exit(m.Run())
}

func portsWith(changed map[string]int) func(string, string) (int, error) {
	ports := map[string]int{"imap": 143, "pop3": 110, "nntp": 119, "sieve": 4190, "http": 80, "https": 443}
	maps.Copy(ports, changed)
	return func(_, name string) (int, error) {
		if n, err := strconv.ParseUint(name, 10, 16); err == nil {
			return int(n), nil
		}
		if ports[name] == 0 {
			return 0, errors.New("unknown port")
		}
		return ports[name], nil
	}
}

func servicesOf(lines ...string) string { return "SERVICES {\n" + strings.Join(lines, "\n") + "\n}\n" }

const (
	slave     = `mupdate cmd="mupdate" listen=3905`
	plainIMAP = `imap cmd="imapd" listen="imap"`
	plainLMTP = `lmtp cmd="lmtpd" listen="lmtp"`
)

// Each case names what the written file and the report must contain; "!" marks what they must not.
func TestOrdinarySites(t *testing.T) {
	lookupPort = portsWith(map[string]int{"lmtp": 24, "sieve": 2000})
	defer func() { lookupPort = portsWith(nil) }()
	const base = "mupdate_server: m\nproxy_password: x\nsasl_pwcheck_method: saslauthd\ntls_server_cert: DIR/a.pem\n"
	usual := []string{slave, plainIMAP, plainLMTP}
	for _, c := range []struct {
		options        string
		services, want []string
	}{
		{"", usual, []string{"lmtp = 24", "sieve = 2000", "trusted_networks = []", "backends.default.tls:", "cyr_deny:", "TCP probe every 3m", "!require_client_cert"}},
		{"tls_client_certs: require\ntls_ca_file: DIR/ca.pem", usual, []string{"require_client_cert = true", `certificate_name = ["cn"]`}},
		{"imap_tls_client_certs: require\ntls_client_ca_file: DIR/ca.pem", usual, []string{"require_client_cert = true", "now applies to lmtp too"}},
		{"tls_client_certs: require\ntls_client_ca_dir: /cas", usual, []string{"require_client_cert = true", "does not start until", "tls_client_ca_dir: /cas"}},
		{"tls_client_ca_file: DIR/ca.pem\ntls_crl_file: /crl", usual, []string{"revoked", `"PLAIN"`, `!"EXTERNAL"`}},
		{"allowplaintext: yes\nimap_allowplaintext: no", usual, []string{"!\nallow_plaintext = true", "overridden by imap_allowplaintext"}},
		{"imap_allowplaintext: yes", []string{plainIMAP, `imaps cmd="imapd -s" listen=993`}, []string{"\nallow_plaintext = true"}},
		{"admins: a b\nPublic_admins: a", []string{plainIMAP, `public cmd="imapd" listen=1143`}, []string{`admins = ["a"]`, "public_admins: a:"}},
		{"admins: a\nlmtp_admins: mta", usual, []string{`admins = ["a"]`, `admins = ["mta"]`, "can also deliver"}},
		{"gone_admins: eve", usual, []string{`!"eve"`, "irrelevant to the role frontend: mupdate_server, gone_admins"}},
		{"sasl_mech_list: CRAM-MD5", usual, []string{`mechs = ["PLAIN"]`, "PLAIN is offered instead"}},
		{"proxyservers: webmail", usual, []string{`role = "frontend"`, `proxies = ["webmail"]`}},
		{"proxyservers: fe", []string{plainIMAP}, []string{`role = "agent"`, "mupdate_server: localhost:3905", "SERVICES/imap"}},
		{"partition-default: /spool\nmupdate_authname: be1", []string{plainIMAP}, []string{`role = "agent"`}},
		{"proxyservers: fe", []string{plainIMAP, `mupdate cmd="mupdate -m" listen=3905`}, []string{"also a backend", "![imap]"}},
		{"imapmagicplus: yes\ncalendarprefix: #cal\nusername_tolower: no", usual, []string{"imapmagicplus = true", `calendarprefix = "#cal"`, "username_tolower = false"}},
		{"virtdomains: userid\nadmins: a@example.org\nloginrealms: example.org", usual, []string{`defaultdomain = "internal"`, "users.admin_scope:", "not restricted by realm"}},
		{"tcp_keepalive: yes\ntcp_keepalive_idle: 20m\ntcp_keepalive_intvl: 75\ntcp_keepalive_cnt: 0", usual,
			[]string{`idle = "20m"`, `interval = "1m15s"`, "!count =", "tls_server_cert, tcp_keepalive, tcp_keepalive_idle", "!keepalive."}},
		{"imap_tcp_keepalive: on\ntcp_keepalive_intvl: 2\ntcp_keepalive_cnt: 4", usual, []string{"count = 4", "no reception for 6s"}},
		{"tcp_keepalive_idle: 20m", usual, []string{"tcp_keepalive is off", `!idle = "20m"`}},
		{"tcp_keepalive: 1\ntcp_keepalive_idle: 1d\ntcp_keepalive_cnt: 500", usual, []string{"keepalive.idle: left out", "keepalive.count: left out"}},
		{"", []string{plainIMAP, `smmap cmd="smmapd" listen="127.0.0.1:2004"`}, []string{"named smmapd, cyrus or mailbox", "check quotas", "mailbox-strict"}},
		{"", []string{plainIMAP, `smmap cmd="smmapd -p" listen="127.0.0.1:2004"`}, []string{"check quotas", "!mailbox-strict", "!-p:"}},
		{"unix_group_enable: no", usual, []string{"!groups_file"}},
		{"", []string{`a cmd="imapd -p 256 -U 5" listen=10143 proto=tcp4 maxchild=9 prefork=1`, `b cmd="imapd -sHNZ" listen=10993 colour=red`},
			[]string{"a: -p:", "proto=tcp4", "maxchild of a", "-U, prefork=", "b: -H:", "imap.proxies", "b: -N:", "b: -Z: unknown", "colour: unknown"}},
		{"", []string{plainLMTP, `open cmd="lmtpd -a" listen="192.0.2.1:2424"`}, []string{`listen_trusted = ["192.0.2.1:2424"]`}},
		{"", []string{plainIMAP, `feed cmd="nntpd -f" listen=119`, `http cmd="httpd" listen=80`}, []string{"feed is skipped", "(httpd) is skipped", `!":119"`, `!":80"`}},
		{"httpmodules: caldav rss\nhttptimeout: 2", []string{`https cmd="httpd -s" listen="https"`},
			[]string{`listen_tls = [":443"]`, `idle_timeout = "2m"`, "rss not supported", "carddav, webdav, jmap are forwarded", "backends.default.http:"}},
	} {
		in, dir := imported(t, base+c.options+"\n", servicesOf(c.services...))
		if err := os.WriteFile(filepath.Join(dir, "client-ca.pem"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		in.Complete()
		usable(t, c.options, in)
		if got := in.Config.IMAP.IdleTimeout; got.Minutes() != 32 {
			t.Errorf("%q: imap.idle_timeout is %s, want Cyrus's 32m", c.options, got)
		}
		var b strings.Builder
		if err := in.Config.Dump(&b, true, false); err != nil {
			t.Fatal(err)
		}
		got := b.String() + strings.Join(in.Report(), "\n")
		for _, want := range c.want {
			if text, absent := strings.CutPrefix(want, "!"); strings.Contains(got, text) == absent {
				t.Errorf("%q with %q: want %q in\n%s", c.options, c.services, want, got)
			}
		}
	}
}

func TestMoveIdentity(t *testing.T) {
	backend := func(server, more string) Backend {
		return Backend{conf(t, "imapd.conf", "servername: "+server+"\nmupdate_authname: "+server+"\nmupdate_password: x\nproxy_authname: mover\nproxy_password: y\n"+more), "3.6"}
	}
	const moves = "admins: cyrus mover\nallowusermoves: yes\n"
	for second, want := range map[string]string{moves: "mover", "admins: cyrus\nallowusermoves: yes\n": "", "admins: mover\n": ""} {
		in := translated(t, nil, []Service{{Name: "mupdate", Program: "mupdate", Listen: "3905", Master: true}}, "/s")
		if err := in.AddBackends([]Backend{backend("be1", moves), backend("be2", second)}, "/s", nil); err != nil {
			t.Fatal(err)
		}
		if m := in.Config.Move; m.Authname != want || (in.Secrets[m.PasswordFile] == "y") != (want != "") || strings.Count(strings.Join(in.Notes, "\n"), "move.authname:") != 1 {
			t.Errorf("%q: %+v %q", second, m, in.Notes)
		}
	}
}

// For random sites, whatever a service of Cyrus refused is refused by the result too, or a note says that it is not.
func TestNoMoreAccessWithoutANote(t *testing.T) {
	choices := map[string][]string{
		"allowplaintext": {"yes", "no", "1", "off"}, "tls_required": {"yes", "no"}, "sasl_minimum_layer": {"0", "128"},
		"admins": {"a", "a b", "b c"}, "proxyservers": {"w", "w x"}, "sasl_mech_list": {"PLAIN", "plain login", "CRAM-MD5", "EXTERNAL", "LOGIN EXTERNAL"},
		"tls_client_certs": {"off", "optional", "require"}, "tls_client_ca_file": {"/a", "/b"}, "tls_crl_file": {"/crl"}, "tls_versions": {"tls1_3", "tls1_2 tls1_3"},
		"maxlogins_per_user": {"0", "3", "7"}, "crossdomains": {"yes", "no"}, "disable_user_namespace": {"yes", "no"},
		"loginrealms": {"example.org"}, "readonly": {"yes"}, "allowsetacl": {"no"}, "userdeny_db": {"flat"},
	}
	commands := []string{"imapd", "imapd -s", "proxyd -H", "pop3d", "pop3d -s", "timsieved", "nntpd -r", "lmtpd", "lmtpd -a"}
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		lines, prefixes := []string{slave}, []string{""}
		for i := range 1 + r.IntN(4) {
			lines = append(lines, fmt.Sprintf(`s%d cmd=%q listen=%d`, i, commands[r.IntN(len(commands))], 1000+i))
			prefixes = append(prefixes, fmt.Sprintf("s%d_", i))
		}
		file := map[string]string{}
		options := []Option{{Key: "mupdate_server", Value: "m"}, {Key: "tls_server_cert", Value: "/cert"}}
		for _, name := range slices.Sorted(maps.Keys(choices)) {
			for _, prefix := range prefixes {
				if prefix == "" && r.IntN(2) == 0 || r.IntN(8) == 0 {
					file[prefix+name] = choices[name][r.IntN(len(choices[name]))]
					options = append(options, Option{Key: prefix + name, Value: file[prefix+name], Line: r.IntN(100)})
				}
			}
		}
		services, err := ReadCyrusConf(strings.NewReader(servicesOf(lines...)))
		if err != nil {
			t.Fatal(err)
		}
		in := translated(t, options, services, "/s")
		report := strings.Join(in.Report(), "\n")
		for key := range file {
			if !strings.Contains(report, " "+key) {
				t.Fatalf("seed %d: %s is not accounted for:\n%s", seed, key, report)
			}
		}
		for _, s := range services[1:] {
			sees := func(name string) string { return cmp.Or(file[s.Name+"_"+name], file[name]) }
			if gained := silentGains(in.Config, strings.Join(in.Notes, "\n"), s, sees); len(gained) > 0 {
				t.Fatalf("seed %d: %s gains %q\n%v\n%q\n%s", seed, s.Name, gained, file, lines, report)
			}
		}
	}
}

// silentGains lists what c allows and the service s did not, unless the notes say so.
func silentGains(c *config.Config, notes string, s Service, sees func(string) string) (gained []string) {
	gain := func(what string, is bool, note string) {
		if is && (note == "" || !strings.Contains(notes, note)) {
			gained = append(gained, what)
		}
	}
	beyond := func(ours []string, theirs string) bool {
		return slices.ContainsFunc(ours, func(name string) bool { return !slices.Contains(strings.Fields(theirs), name) })
	}
	yes := func(name string) bool { return sees(name) == "yes" || sees(name) == "1" }
	for _, name := range []string{"loginrealms", "readonly", "allowsetacl", "userdeny_db"} {
		gain(name, sees(name) != "", name+": ")
	}
	gain("no PROXY header", s.has("H"), s.Name+": -H")
	if s.Program == "lmtpd" && s.has("a") {
		return gained // open to all
	}
	if s.Program == "lmtpd" {
		gain("delivery without a login", len(c.LMTP.TrustedNetworks)+len(c.LMTP.ListenTrusted) > 0, "")
		gain("delivery", beyond(c.LMTP.Admins, sees("admins")), "")
		gain("delivery by administrators", beyond(c.Users.Admins, sees("admins")), "can also deliver")
	} else {
		gain("administrators", beyond(c.Users.Admins, sees("admins")), "")
		gain("proxies", beyond(c.Users.Proxies, sees("proxyservers")), "")
		limit := map[string]int{"imap": c.IMAP.MaxPerUser, "pop3": c.POP3.MaxPerUser, "sieve": c.Sieve.MaxPerUser, "nntp": c.NNTP.MaxPerUser}[s.protocol()]
		n, _ := strconv.Atoi(sees("maxlogins_per_user"))
		gain("sessions", n > 0 && (limit == 0 || limit > n), "")
	}
	if s.protocol() == "imap" {
		gain("other domains", c.Namespace.CrossDomains && !yes("crossdomains"), "")
		gain("other users", !c.Namespace.DisableUser && yes("disable_user_namespace"), "")
	}
	if needsTLS := yes("tls_required") || sees("sasl_minimum_layer") == "128"; !s.has("s") {
		gain("plaintext", c.Users.AllowPlaintext && (needsTLS || !yes("allowplaintext")), "")
		gain("plaintext on loopback", !yes("allowplaintext"), "from loopback")
		gain("SCRAM without TLS", needsTLS, "SCRAM, which sends none")
	}
	offered := c.Users.Mechs
	if len(offered) == 0 {
		offered = config.ServerMechs()
	}
	gain("mechanisms", sees("sasl_mech_list") != "" && beyond(offered, strings.ToUpper(sees("sasl_mech_list"))), "PLAIN is offered instead")
	gain("no certificate", sees("tls_client_certs") == "require" && (!c.TLS.RequireClientCert || c.TLS.ClientCAFile == ""), "")
	trusted := sees("tls_client_certs") != "off" && sees("tls_crl_file") == "" && sees("tls_client_ca_file") == c.TLS.ClientCAFile
	gain("certificate logins", c.TLS.ClientCAFile != "" && slices.Contains(offered, "EXTERNAL") && !trusted, "does not start until")
	gain("TLS 1.2", sees("tls_versions") == "tls1_3" && c.TLS.MinVersion != "1.3", "")
	return gained
}
