package cyrusimport

import (
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/cyrusconf/syntax"
)

// Values mean what they mean to Cyrus, with what people write behind them.
func TestCyrusValues(t *testing.T) {
	for v, want := range map[string]string{"yes": "true", "yes  # since 2019": "true", "On": "true", "1": "true", "t": "true", "no": "false", "no, never": "false", "OFF": "false", "0": "false",
		"maybe": "", "o": "", "": ""} {
		got := ""
		if b, ok := syntax.Switch(v); ok {
			got = map[bool]string{true: "true", false: "false"}[b]
		}
		if got != want {
			t.Errorf("%q: %q, want %q", v, got, want)
		}
	}
	for v, want := range map[string]time.Duration{"45": 45 * time.Minute, "1h30": 90 * time.Minute, "90s": 90 * time.Second, "1d2h": 26 * time.Hour, "1d": 24 * time.Hour, "-5": -1, "soon": -1, "1x": -1} {
		if got, ok := cyrusSpan(v, "m"); ok != (want >= 0) || ok && got != want {
			t.Errorf("%q: %s %v, want %s", v, got, ok, want)
		}
	}
	for v, want := range map[string]int64{"20000": 20000, "64M": 64 << 20, "64 MiB": 64 << 20, "1g": 1 << 30, "5KB": 5 << 10, "much": -1, "-1": -1} {
		if got, ok := cyrusSize(v); ok != (want >= 0) || ok && got != want {
			t.Errorf("%q: %d %v, want %d", v, got, ok, want)
		}
	}
}

// What holds for one service counts there, wherever it stands.
func TestOptionsOfOneService(t *testing.T) {
	const one, all = "lmtp_maxmessagesize: 20M\npop3_maxlogins_per_user: 1\n", "maxmessagesize: 50M\nmaxlogins_per_user: 9\nmaxlogins_per_host: 40\n"
	for _, text := range []string{one + all, all + one} {
		in, _ := imported(t, "mupdate_server: m\nimap_admins: root group:postmasters\nimaps_admins: eve root group:postmasters\nadmins: root group:postmasters\nimap_timeout: 1h\n"+text, "")
		c := in.Config
		if c.LMTP.MaxMessage != 20<<20 || c.IMAP.MaxMessage != 50<<20 || c.POP3.MaxPerUser != 1 || c.IMAP.MaxPerUser != 9 || c.NNTP.MaxPerUser != 9 || c.POP3.MaxPerAddress != 40 {
			t.Errorf("%d %d, %d %d %d, %d", c.LMTP.MaxMessage, c.IMAP.MaxMessage, c.POP3.MaxPerUser, c.IMAP.MaxPerUser, c.NNTP.MaxPerUser, c.POP3.MaxPerAddress)
		}
		notes := strings.Join(in.Notes, "\n")
		if !slices.Equal(c.Users.Admins, []string{"root", "group:postmasters"}) || c.IMAP.IdleTimeout.Hours() != 1 || !strings.Contains(notes, "imap_timeout: 1h: these services share") || !strings.Contains(notes, "imaps_admins: eve root group:postmasters: these services share") ||
			!strings.Contains(notes, "imap.warm_for: cached connections") {
			t.Errorf("%q %s\n%s", c.Users.Admins, c.IMAP.IdleTimeout, notes)
		}
	}
}

// What a file does not say is as it was with Cyrus, or a note says that it is not.
func TestImportedDefaults(t *testing.T) {
	for text, want := range map[string]string{"": "least-mailboxes", "serverlist: a b\n": "freespace-most", "serverlist: a b\nserverlist_select_mode: random\n": "random"} {
		if in, _ := imported(t, "mupdate_server: m\n"+text, ""); in.Config.IMAP.Placement != want {
			t.Errorf("%q: %s", text, in.Config.IMAP.Placement)
		}
	}
	for text, want := range map[string]string{"": "/ca.pem", "tls_client_certs: off\n": "", "tls_client_certs: require\n": "/ca.pem"} {
		in, dir := imported(t, "mupdate_server: m\ntls_client_ca_file: DIR/ca.pem\n"+text, "")
		if got := strings.TrimPrefix(in.Config.TLS.ClientCAFile, dir); got != want {
			t.Errorf("%q: %s", text, got)
		}
	}
	for text, noted := range map[string]bool{"": true, "tls_server_ca_file: DIR/ca.pem\n": false} {
		in, dir := imported(t, "mupdate_server: m\n"+text, "")
		if strings.Contains(strings.Join(in.Notes, "\n"), "backends.default.verify") != noted || !noted && in.Config.Backends.Default.CAFile != dir+"/ca.pem" {
			t.Errorf("%q: %q %q", text, in.Notes, in.Config.Backends.Default.CAFile)
		}
	}
}

// A section may be empty, and a service have options of its own.
func TestOddServices(t *testing.T) {
	in, _ := imported(t, "mupdate_server: m\n", "START { }\nEVENTS {}\nSERVICES {\n imap cmd=\"imapd -C /etc/other.conf\" listen=\"1143\"\n}\nDAEMON {\n}\n")
	if !slices.Equal(in.Config.IMAP.Listen, []string{":1143"}) || !strings.Contains(strings.Join(in.Notes, "\n"), "service imap has options of its own in /etc/other.conf") {
		t.Errorf("%q\n%q", in.Config.IMAP.Listen, in.Notes)
	}
}

// A password is no hash, whatever it begins with.
func TestImportedPassword(t *testing.T) {
	for password, want := range map[string]string{"s3kret": "s3kret", "$ecret": "{PLAIN}$ecret", "{x}y": "{PLAIN}{x}y"} {
		in, dir := imported(t, "mupdate_server: m\nproxyservers: fe\nmupdate_authname: be1\nmupdate_password: "+password+"\n", "")
		if got := in.Secrets[dir+"/mupdate.password"]; got != want {
			t.Errorf("%q: %q", password, got)
		}
	}
}
