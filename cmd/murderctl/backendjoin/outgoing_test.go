package backendjoin

import (
	"os"
	"testing"

	"murder/cluster/backends/enroll"
	"murder/internal/cyrusconf/merge"
)

func TestInheritedSMTPHost(t *testing.T) {
	t.Chdir(t.TempDir())
	token := &enroll.Client{}
	for _, c := range []struct {
		cluster               *enroll.Client
		option, partner, want string
	}{
		{token, "", "mta:25/tls", "mta:25/tls"},
		{token, "", "localhost:587", ""},
		{token, "", "127.0.0.1:25/tls", ""},
		{token, "", "(set)", ""},
		{nil, "", "mta:25", ""},
		{token, "", "mta\nadmins: jane", ""},
		{token, "smtp_backend: host", "mta:25", ""},
		{token, "smtp_auth_password: x", "mta:25", ""},
		{token, "mupdate_password: x", "mta:25", ""},
	} {
		os.WriteFile("imapd.conf", []byte("configdirectory: /cyrus\n"+c.option+"\n"), 0o600)
		os.WriteFile("cyrus.conf", []byte("SERVICES {\n}\n"), 0o600)
		conf, err := merge.Read("imapd.conf", "cyrus.conf")
		if err != nil {
			t.Fatal(err)
		}

		j := Join{cluster: c.cluster, conf: conf, Site: enroll.Site{PartnerSMTPHost: c.partner}}
		if got := j.inheritedSMTPHost(); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
