package cyrusconf

import (
	"strings"
	"testing"

	"murder/internal/mbox"
)

func TestVariants(t *testing.T) {
	for _, c := range []struct {
		server     Server
		has, lacks string
	}{
		{Server{}, "admins: cyrus murder\n", "password"},
		{Server{Admin: Login{Name: "cyrus"}}, "admins: cyrus\n", "altnamespace"},
		{Server{Proxy: Login{Password: "frontend"}, Admin: Login{Name: "mover"}}, "proxy_authname: mover\n", "frontend"},
		{Server{TLS: TLS{Mode: TLSNone}}, "allowplaintext: yes\n", "tls_server"},
		{Server{TLS: TLS{Mode: TLSImplicit}}, `cmd="imapd -s -U 30" listen="993"`, "allowplaintext"},
		{Server{Namespace: &mbox.Namespace{Alt: true, UserPrefix: "Équipe"}}, "userprefix: Équipe\n", "sharedprefix"},
		{Server{Outgoing: Outgoing{SMTPHost: "mta/tls"}}, "smtp_host: mta:25/tls\n", "sendmail"},
		{Server{Replication: &Replication{TimeoutSeconds: 4000}}, "csync_sync_timeout: 4000\n", "keepalive"},
		{Server{PushOnce: true, Paths: Paths{Tools: "/sbin", ImapdConf: "/a"}}, `"/sbin/ctl_mboxlist -C /a -m"`, PushPath},
	} {
		c.server.Name = "be1"
		text := RenderOptions(c.server.Options()) + RenderEntries(c.server.Entries())
		if err := c.server.Validate(); err != nil || !strings.Contains(text, c.has) || strings.Contains(text, c.lacks) {
			t.Errorf("want %q without %q, got %v and:\n%s", c.has, c.lacks, err, text)
		}
	}
}

func TestValidateRefusesWhatCyrusWouldMisread(t *testing.T) {
	for _, s := range []Server{
		{},
		{Name: "be1", Admin: Login{Name: "two words"}},
		{Name: "be1", MUPDATE: Login{Password: "secret\nmore"}},
		{Name: "be1", MUPDATE: Login{Password: `secret\`}},
		{Name: "be1", MUPDATE: Login{Password: "secret "}},
		{Name: "be1", MUPDATE: Login{Password: strings.Repeat("secret", 200)}},
		{Name: "be1", Paths: Paths{Tools: "/opt/my cyrus"}},
		{Name: "be1", Listen: Listen{IMAP: `143"`}},
		{Name: "be1", Outgoing: Outgoing{SMTPHost: "smtp://mta"}},
		{Name: "be1", Outgoing: Outgoing{SMTPHost: "[::1]:25"}},
		{Name: "be1", Outgoing: Outgoing{SMTPHost: "mta:65536"}},
	} {
		if err := s.Validate(); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v: %v", s, err)
		}
	}
}
