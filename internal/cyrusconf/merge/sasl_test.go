package merge

import (
	"strings"
	"testing"
)

func TestOwnMechanismsGetNoNote(t *testing.T) {
	s := site{imapd: "proxy_password: old\n"}
	s.write(t)
	added := strings.Contains(s.join(t, false), "force_sasl_client_mech: ")

	if notes := strings.Join(s.merge(t, false).Notes, "\n"); !added || strings.Contains(notes, "force_sasl_client_mech") {
		t.Errorf("the option was added: %v; the notes of the second join:\n%s", added, notes)
	}
}

func TestClientMechanisms(t *testing.T) {
	const option = "force_sasl_client_mech: "
	for name, c := range map[string]struct{ imapd, want string }{
		"joined earlier":        {"proxy_password: old\n", option + "SCRAM-SHA-256 "},
		"ticket, no password":   {"", ""},
		"only Kerberos":         {option + "GSSAPI\n", option + "GSSAPI PLAIN\n"},
		"the site's own list":   {"proxy_password: old\n" + option + "gssapi scram-sha-1\n", option + "gssapi scram-sha-1\n"},
		"Kerberos for one host": {"proxy_password: old\nbe2_mechs: GSSAPI\n", "be2_mechs: GSSAPI\n"},
	} {
		s := site{imapd: c.imapd}
		s.write(t)
		server, err := s.read()
		must(t, err)
		want := wantedServer(false)
		want.Admin.Password = ""
		r, err := server.Merge(want, Host{HasAccounts: true})
		must(t, err)

		got := string(r.Files[0].Content)
		if !strings.Contains(got, c.want) || c.want == "" && strings.Contains(got, option) {
			t.Errorf("%s: want %q in:\n%s", name, c.want, got)
		}
	}
}
