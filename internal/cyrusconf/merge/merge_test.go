package merge

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

const base = "configdirectory: /lib\ndefaultpartition: default\npartition-default: /spool\n"

func wantedServer(replicated bool) cyrusconf.Server {
	s := cyrusconf.Server{
		Name: "be1.example.org", Namespace: &mbox.Namespace{Alt: true},
		MUPDATE: cyrusconf.Login{Password: "hunter2"}, Admin: cyrusconf.Login{Name: "mover", Password: "hunter2"},
	}
	if replicated {
		s.Replication = &cyrusconf.Replication{}
	}
	return s
}

// site is a server's files. DIR in them stands for their directory.
type site struct {
	imapd, cyrus, other string
	empty               bool
	missing             string // a program
	dir                 string
}

func services(lines ...string) string { return "SERVICES {\n" + strings.Join(lines, "\n") + "\n}\n" }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *site) write(t *testing.T) {
	s.dir = t.TempDir()
	if !strings.Contains(s.imapd, "configdirectory:") {
		s.imapd = base + s.imapd
	}
	for name, text := range map[string]string{"imapd.conf": s.imapd, "cyrus.conf": s.cyrus, "other": s.other} {
		path := filepath.Join(s.dir, name)
		must(t, os.WriteFile(path, []byte(strings.ReplaceAll(text, "DIR", s.dir)), 0o644))
		must(t, os.Chmod(path, 0o644))
	}
}

func (s *site) read() (*Server, error) { return Read(s.dir+"/imapd.conf", s.dir+"/cyrus.conf") }

func (s *site) merge(t *testing.T, replicated bool) *Result {
	t.Helper()
	server, err := s.read()
	must(t, err)
	r, err := server.Merge(wantedServer(replicated), Host{Hostname: "be1", HasMail: !s.empty, Installed: func(p string) bool { return p != s.missing }})
	must(t, err)
	if text := fmt.Sprint(r.Notes, r.Conflicts); strings.Contains(text, "hunter2") {
		t.Errorf("a password is shown: %s", text)
	}
	return r
}

// join merges and writes the files, checks that a second run changes nothing, and returns all files and notes.
func (s *site) join(t *testing.T, replicated bool) (text string) {
	t.Helper()
	r := s.merge(t, replicated)
	if len(r.Conflicts) > 0 {
		t.Fatalf("%v in %+v", r.Conflicts, s)
	}
	for _, f := range r.Files {
		must(t, os.WriteFile(f.Path, f.Content, 0))
		if f.Mode != 0 {
			must(t, os.Chmod(f.Path, f.Mode))
		}
	}
	if again := s.merge(t, replicated); len(again.Files)+len(again.Conflicts) > 0 {
		t.Fatalf("the second run on %+v changes %d files, with conflicts %v", s, len(again.Files), again.Conflicts)
	}

	for _, name := range []string{"imapd.conf", "cyrus.conf", "other"} {
		f, err := readFile(filepath.Join(s.dir, name))
		must(t, err)
		if strings.Contains(f.text, "hunter2") && f.mode != 0o640 {
			t.Errorf("%s has a password and mode %v", name, f.mode)
		}
		text += "\n[" + name + "]\n" + f.text
	}
	return text + "\n" + strings.Join(r.Notes, "\n")
}

func TestMerge(t *testing.T) {
	// Each text must be in the result, or with "!" must not.
	for name, c := range map[string]struct {
		site
		want []string
	}{
		"empty server": {site{imapd: "altnamespace: no\nvirtdomains: on", empty: true},
			[]string{"altnamespace: yes\nvirtdomains: off\n", "\nadmins: cyrus mover\n", "DAEMON {\n  idled", "!cyr_expire", "!userprefix"}},
		"no unneeded administrator": {site{}, []string{"\nadmins: mover\n", "lmtp_admins: murder\n", `from "be1" to`}},
		"one note for all rights":   {site{}, []string{`name: "mover" (admins), "murder" (lmtp_admins, proxyservers).`}},
		"spellings": {site{imapd: "AltNamespace:\ton\nvirtdomains: 0\nsync_timeout: 2m\nallowusermoves: true # ok\n"},
			[]string{"AltNamespace:\ton\nvirtdomains: 0\nsync_timeout: 2m\nallowusermoves: true # ok\n"}},
		"include": {site{imapd: "@include: DIR/other\n", other: "ADMINS: a \\\n b\n# M\xfcller\nproxy_password: old"},
			[]string{"[other]\nadmins: a b mover\n# M\xfcller\nproxy_password: hunter2\n"}},
		"CRLF":                {site{imapd: strings.ReplaceAll(base+"# c:\\\nadmins: a\n", "\n", "\r\n")}, []string{"admins: a mover\r\n", "!yes\n"}},
		"a continued comment": {site{imapd: "# x \\\nadmins: a\n# y \\"}, []string{"\nadmins: mover\n", "# y \\\n\n#"}},
		"overrides": {site{imapd: "admins: a\nmain_admins: b\nweb_admins: c\nweb_sync_log: 0\nweb_altnamespace: 0\n",
			cyrus: services(`Main cmd=imapd listen=143`, `web cmd=imapd listen=1143`, `in cmd=lmtpd listen=2003`)},
			[]string{"main_admins: b mover\nweb_admins: c\nweb_sync_log: yes\nweb_altnamespace: 0\n", "\nin_admins: a murder\n", "!lmtp_admins"}},
		"lmtpd -a stays local": {site{imapd: "admins: a\n", cyrus: services(`lmtp cmd="lmtpd -a" listen=localhost:24`)},
			[]string{"\nlmtp cmd=\"lmtpd -a\" listen=localhost:24\n", `lmtp2       cmd="lmtpd" listen="2003"`, "lmtp2_admins: murder\n"}},
		"odd list":       {site{imapd: "admins: a\u00a0b # c\n"}, []string{"admins: a\u00a0b # c mover\n", "also after #"}},
		"dormant rights": {site{imapd: "lmtp_admins: postman\n"}, []string{`lmtp_admins ("postman") will apply`}},
		"loopback": {site{cyrus: services(`s4 cmd=timsieved listen="localhost:4190" proto=tcp4 maxchild=5# few`, `s6 cmd=timsieved listen=[::1]:4190`)},
			[]string{`s4 cmd=timsieved listen="4190" proto=tcp maxchild=100# few` + "\n#s6"}},
		"two addresses": {site{cyrus: services(`a cmd="lmtpd -a" listen=127.0.0.1:2003`, `b cmd=lmtpd listen=192.0.2.1:2003 maxchild=-1`)},
			[]string{"b_admins: murder", "!a_admins", `!listen="2003"`, "maxchild=-1", "b listens only on"}},
		"separate -C file": {site{cyrus: services(`web cmd="imapd -C DIR/other" listen=1143`), other: base + "admins: w\n"},
			[]string{"admins: w\n\n" + heading + "\nservername: be1.example.org\nmupdate_server"}},
		"-C file with include": {site{cyrus: services(`imap cmd="imapd -CDIR/other" listen=143`), other: "@include: DIR/imapd.conf\nimap_admins: w\n"},
			[]string{"imap_admins: w mover\n", "!w mover\n\n#"}},
		"second instance": {site{cyrus: services(`x cmd="imapd -C DIR/other" listen=1143`), other: "configdirectory: /x\nservername: x\n"},
			[]string{"servername: x\n", "!servername: x\n\n#"}},
		"START": {site{cyrus: "START {\ni cmd=idled\np cmd=\"/usr/sbin/cyrus ctl_mboxlist -m\"\ns cmd=\"sync_client -r\"\nt cmd=\"tar -C /none\"\n}"},
			[]string{"\ni cmd=idled\n#p", "\n#s cmd", "\nt cmd", "DAEMON {\n  syncclient", `!cmd="idled"`}},
		"ignored sections": {site{cyrus: "daemon {\n}\nDAEMON { }\nDaemon {\n}\nDAEMON {\ni cmd=idled\n}\n"}, []string{"Daemon {\n  idled", ":6: Cyrus ignores"}},
		"not installed":    {site{cyrus: services(`pop3 cmd=pop3d listen=110`), missing: "pop3d"}, []string{"#pop3", `!cmd="pop3d`, "no POP3"}},
		"saslauthd": {site{imapd: "sasl_pwcheck_method: saslauthd\nsasl_mech_list: plain\nsieve_sasl_mech_list: LOGIN\n"},
			[]string{"method: auxprop saslauthd\nsasl_mech_list: plain\nsieve_sasl_mech_list: LOGIN PLAIN\n", "Any other account"}},
		"SQL":              {site{imapd: "sasl_auxprop_plugin: sql\n"}, []string{"plugin: sasldb sql\n", "!pwcheck"}},
		"deprecated names": {site{imapd: "tls_cert_file: /c\ntls_key_file: /k\n"}, []string{"!tls_server"}},
		"certificates of services": {site{imapd: "imap_tls_server_cert: /c\nimap_tls_server_key: /k\npop3_tls_cert_file: /p\npop3_tls_key_file: /q\n"},
			[]string{"\ntls_server_cert: /c\ntls_server_key: /k\n", "pop3_tls_server_cert: /p\n", "pop3 has its own"}},
		"login limits": {site{imapd: "maxlogins_per_host: 15\nweb_maxlogins_per_host: 9\n@include: DIR/other\n", other: "pop3_maxlogins_per_user: 2\n",
			cyrus: services(`web cmd=imapd listen=1143`)},
			[]string{"\nmaxlogins_per_host: 0\nweb_maxlogins_per_host: 9\n", "pop3_maxlogins_per_user: 0\n", "from 15 to 0"}},
		"search channel": {site{imapd: "sync_log: 1\nsync_log_channels: squatter\n"}, []string{`channels: squatter ""` + "\n"}},
	} {
		t.Run(name, func(t *testing.T) {
			c.write(t)
			got := c.join(t, true)
			for _, want := range c.want {
				if text, absent := strings.CutPrefix(want, "!"); strings.Contains(got, text) == absent {
					t.Errorf("want %q in%s", want, got)
				}
			}
		})
	}
}

func TestConflicts(t *testing.T) {
	for want, s := range map[string]site{
		"imapd.conf:4: unixhierarchysep":     {imapd: "unixhierarchysep: off\n"},
		"other:2: imap_altnamespace":         {imapd: "@include: DIR/other\n", other: "\nimap_altnamespace: 0\n"},
		"imapd.conf:4: servername":           {imapd: "servername: mail\n"},
		"imapd.conf:4: mupdate_server":       {imapd: "mupdate_server: old.example.org\n"},
		"imapd.conf:4: mupdate_config":       {imapd: "mupdate_config: unified\n"},
		"imapd.conf:4: sync_host":            {imapd: "sync_host: 127.0.0.1\n"},
		"imapd.conf:4: dr_sync_host":         {imapd: "dr_sync_host: replica\n"},
		"imapd.conf: defaultpartition":       {imapd: "configdirectory: /lib\npartition-a: /a\n"},
		"imapd.conf:4: tls_cert_file":        {imapd: "tls_cert_file: /c\n"},
		"alwaystrue":                         {imapd: "sasl_pwcheck_method: auxprop alwaystrue\n"},
		"stored hash":                        {imapd: "sasl_pwcheck_method: auxprop-hashed\n"},
		"SQL or LDAP":                        {imapd: "sasl_pwcheck_method: saslauthd\nsasl_sql_select: x\n"},
		"imapd.conf:5: sasl_auto_transition": {imapd: "sasl_pwcheck_method: saslauthd\nsasl_auto_transition: yes\n"},
		"imapd.conf:4: lmtp_sasl_sasldb":     {imapd: "lmtp_sasl_sasldb_path: /db\n"},
		"other:2: admins":                    {cyrus: services(`x cmd="imapd -C DIR/other" listen=1143`), other: "@include: DIR/imapd.conf\nadmins: a\n"},
		"cyrus.conf:2: open":                 {cyrus: services(`open cmd="lmtpd -aU 1" listen=localhost:2003`)},
		"cyrus.conf:2: nopassword":           {cyrus: services(`nopassword cmd="imapd -N" listen=localhost:143`)},
		"cyrus.conf:2: smmap":                {cyrus: services(`smmap cmd=smmapd listen=2003`)},
		"cyrus.conf:2: master":               {cyrus: services(`master cmd="mupdate -m" listen=3905`)},
		"cyrus.conf:2: replica":              {cyrus: services(`replica cmd=sync_server listen=2005`)},
		"cyrus.conf:2: direct":               {cyrus: "START {\ndirect cmd=\"sync_client -r -S replica\"\n}\n"},
		"the agent needs port 2006":          {cyrus: services(`x cmd=smmapd listen=2006`)},
		"cyrus-replication":                  {missing: "sync_server"},
	} {
		s.write(t)
		if r := s.merge(t, true); len(r.Conflicts) != 1 || !strings.Contains(r.Conflicts[0].String(), want) || r.Files != nil {
			t.Errorf("want only the conflict %q, got %q and %d files", want, r.Conflicts, len(r.Files))
		}
	}
}

func TestUnsetNamespaceHasCyrusDefault(t *testing.T) {
	var s site
	s.write(t)
	server, err := s.read()
	must(t, err)
	want := wantedServer(false)
	want.Namespace.Dot = true

	r, err := server.Merge(want, Host{HasMail: true})
	must(t, err)
	if len(r.Conflicts) != 1 || r.Conflicts[0].Name != "unixhierarchysep" {
		t.Errorf("conflicts: %v", r.Conflicts)
	}
}

func TestUnreadableFiles(t *testing.T) {
	for want, s := range map[string]site{
		"imapd.conf:5: admins is already": {imapd: "admins: a\nAdmins: b\n"},
		"included twice":                  {imapd: "@include: DIR/imapd.conf\n"},
		"relative @include":               {imapd: "@include: other\n"},
		"not a regular file":              {imapd: "@include: DIR\n"},
		"imapd.conf:4: invalid":           {imapd: "admins : a\n"},
		"ends with a backslash":           {imapd: "admins: a\\\n"},
		"carriage return":                 {imapd: "admins: a \\\r\n b\r\n"},
		"byte order mark":                 {imapd: "\uFEFF" + base},
		"at most 1 MiB":                   {imapd: strings.Repeat("#", maxFileSize)},
		"cyrus.conf:3: this brace":        {cyrus: "START {\n}\n}\n"},
		"cyrus.conf:1: Cyrus misreads":    {cyrus: "START { i cmd=idled\n}\n"},
	} {
		s.write(t)
		if _, err := s.read(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestEffectiveOptions(t *testing.T) {
	s := site{
		imapd: "main_admins: a b\nadmins: c\ntls_cert_file: {ConfigDirectory}/c\ntls_server_key: /k\nmain_tls_key_file: /old\nsasl_sasldb_path: /db\n",
		cyrus: services(`local cmd=imapd listen=localhost:1143`, `main cmd=imapd listen=143`),
	}
	s.write(t)
	server, err := s.read()
	must(t, err)

	got := fmt.Sprintln(server.Admins(), server.Partitions(), server.Option("tls_server_cert"), server.Option("tls_server_key"),
		server.Option("cyrus_user"), s.merge(t, false).SASL)
	if want := "[a b] map[default:/spool] /lib/c /k cyrus {/db be1.example.org be1}\n"; got != want {
		t.Errorf("got %swant %s", got, want)
	}
}

func TestExistingAccountsKeepWorking(t *testing.T) {
	const own = "proxy_authname: xfer\nproxy_password: own\nsasl_pwcheck_method: saslauthd\nsasl_auto_transition: yes\n"
	s := site{imapd: own}
	s.write(t)
	server, err := s.read()
	must(t, err)

	want := wantedServer(true)
	want.Admin.Password = ""
	r, err := server.Merge(want, Host{HasMail: true, HasAccounts: true})
	must(t, err)
	if len(r.Conflicts) > 0 {
		t.Fatal(r.Conflicts)
	}
	if text := string(r.Files[0].Content); !strings.Contains(text, own) || !strings.Contains(text, "sync_log: yes") {
		t.Error(text)
	}
}
