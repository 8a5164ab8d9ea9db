package profile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/merge"
)

func parse(t *testing.T, options string) Profile {
	t.Helper()
	dir := t.TempDir()
	imapd, master := filepath.Join(dir, "imapd.conf"), filepath.Join(dir, "cyrus.conf")
	os.WriteFile(imapd, []byte("configdirectory: "+dir+"\n"+options+"\n"), 0o600)
	os.WriteFile(master, []byte("SERVICES {\nlocal cmd=\"lmtpd\" listen=\"/socket\"\nmta cmd=\"lmtpd\" listen=\"24\"\n}\n"), 0o600)

	conf, err := merge.Read(imapd, master)
	if err != nil {
		t.Fatal(err)
	}
	return Of(conf, "host")
}

func TestDifferences(t *testing.T) {
	joined := cyrusconf.Server{Name: "be1"}
	replica := cyrusconf.Server{Name: "be2", MUPDATE: cyrusconf.Login{Password: "x"}, Replication: &cyrusconf.Replication{}}
	for _, c := range []struct{ a, b, want string }{
		{cyrusconf.RenderOptions(joined.Options()), cyrusconf.RenderOptions(replica.Options()), ""},
		{"partition-default: /a\nsievedir: /a\nannotation_definitions: /a", "annotation_definitions: /b", ""},
		{"munge8bit: on # note: default\nvirtdomains: no\ndefaultacl: anyone  lrs\nsmtp_host: unused:25", "", ""},
		{"timeout: 90\nmaxmessagesize: 1048576\nautocreatequota: 2048", "timeout: 1h30m\nmaxmessagesize: 1 MiB\nautocreate_quota: 2M", ""},
		{"httpmodules: caldav carddav\nautocreate_inbox_folders: A | B", "httpmodules: carddav caldav\nautocreate_inbox_folders: A|B", ""},
		{"smtp_backend: host\nsmtp_host: MTA/noauth", "smtp_backend: host\nsmtp_host: mta:25", ""},
		{"local_maxmessagesize: 5", "", ""},
		{"mta_maxmessagesize: 5", "", "maxmessagesize"},
		{"timeout: 90s", "timeout: 1", "timeout"},
		{"smtp_backend: host\nsmtp_host: mta:25\nsmtp_auth_password: x", "", "smtp_auth_password smtp_backend smtp_host"},
		{"timeout: 60\nreject8bit: 1", "murder_may_differ: timeout", "reject8bit"},
	} {
		if got := strings.Join(Differences(parse(t, c.a), parse(t, c.b)), " "); got != c.want {
			t.Errorf("%q and %q differ in %q, want %q", c.a, c.b, got, c.want)
		}
	}
}

func TestProfileHasNoSecret(t *testing.T) {
	p := parse(t, `smtp_backend: host
		smtp_host: smtp://me:hunter2@mta
		mta_smtp_auth_password: hunter2
		srs_secrets: hunter2
		ldap_password: hunter2
		sasl_sql_passwd: hunter2
		unknown: hunter2
		postmaster: root\
		proxy_password:hunter2
		httpmodules: caldav \
		token: hunter2`)
	if text := fmt.Sprint(p); strings.Contains(text, "hunter2") {
		t.Error(text)
	}
}

func TestDeliverySettings(t *testing.T) {
	if p := parse(t, "smtp_backend: host\nsmtp_host: mta:25\nsmtp_auth_password: x"); p.SMTPHost != hidden {
		t.Errorf("an MTA that needs a login: got %q", p.SMTPHost)
	}
	if p := parse(t, "smtp_host: unused:25"); p.SMTPHost != "" || p.ReadOnly {
		t.Errorf("got %+v", p)
	}
	if p := parse(t, "smtp_backend: host\nmta_smtp_host: mta:25/tls\nreplicaonly: 1"); p.SMTPHost != "mta:25/tls" || !p.ReadOnly {
		t.Errorf("got %+v", p)
	}
}
