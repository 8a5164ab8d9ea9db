package cyrusimport

import (
	"fmt"
	"strings"
	"testing"
)

// Whole files of frontends, as the sites write them, make a configuration with a listener for each service.
func TestImportedSites(t *testing.T) {
	const options = "mupdate_server: m\nproxy_authname: fe\nproxy_password: x\nallowplaintext: yes\ntls_server_cert: DIR/a.pem\ntls_server_key: DIR/a.key\n"
	for _, site := range []struct{ name, services, listeners, note string }{
		{"Debian", `# see cyrus.conf(5) for more information
START {
	# do not delete this entry!
	recover		cmd="/usr/sbin/cyrus ctl_cyrusdb -r"
}
SERVICES {
	# --- Normal cyrus spool, or Murder backends ---
	#imap		cmd="imapd -U 30" listen="imap" prefork=0 maxchild=100
  	sieve		cmd="timsieved" listen="localhost:sieve" prefork=0 maxchild=100
	notify		cmd="notifyd" listen="/run/cyrus/socket/notify" proto="udp" prefork=1
	# --- Murder frontends -------------------------
	mupdate       cmd="mupdate" listen=3905 prefork=1
	imap		cmd="proxyd" listen="imap" prefork=0 maxchild=100
	imaps		cmd="proxyd -s" listen="imaps" prefork=0 maxchild=100
	pop3		cmd="pop3proxyd" listen="pop3" prefork=0 maxchild=50
	pop3s		cmd="pop3proxyd -s" listen="pop3s" prefork=0 maxchild=50
	lmtp		cmd="lmtpproxyd" listen="lmtp" prefork=1 maxchild=20
}
EVENTS {
	checkpoint	cmd="/usr/sbin/cyrus ctl_cyrusdb -c" period=30
}
`, "[:3905] [:143] [:993] [:110] [:995] [localhost:4190] [] [] [:2003] []", "(notifyd) is not needed"},
		{"the manual", `START {
  recover       cmd="ctl_cyrusdb -r"
}
SERVICES {
  imap          cmd="proxyd" listen="imap" prefork=5
  imaps         cmd="proxyd -s" listen="imaps" prefork=1
  pop3          cmd="pop3d" listen="pop3" prefork=0
  sieve         cmd="timsieved" listen="sieve" prefork=0
  nntp          cmd="nntpd" listen="nntp" prefork=0
  nntps         cmd="nntpd -s" listen="nntps" prefork=0
  https         cmd="httpd -s" listen="https" prefork=0
  lmtpunix      cmd="lmtpproxyd" listen="/var/imap/socket/lmtp" prefork=1
  mupdate       cmd="mupdate" listen="mupdate" prefork=1
}
EVENTS { checkpoint cmd="ctl_cyrusdb -c" period=30
}
DAEMON {
  idled         cmd="idled"
}
`, "[:3905] [:143] [:993] [:110] [] [:4190] [:119] [:563] [/run/murder/lmtp.sock] []", "no longer /var/imap/socket/lmtp: change the path in the MTA"},
		{"an old site", `START {
	mboxlist	cmd="/usr/cyrus/bin/ctl_cyrusdb -r"
}
SERVICES {
	imap	cmd="/usr/cyrus/bin/proxyd -T 60"	listen="192.0.2.7:imap"	prefork=5
	imap6	cmd="/usr/cyrus/bin/proxyd"	listen="imap"	proto="tcp6"
	imaps	cmd="/usr/cyrus/bin/proxyd -sT 60"	listen="192.0.2.7:993"
	kpop	cmd="/usr/cyrus/bin/pop3proxyd -k"	listen="kpop"
	sieve	cmd="timsieved"	listen="2000"
	lmtp	cmd="/usr/cyrus/bin/lmtpproxyd -a"	listen="127.0.0.1:2003"
	lmtp1	cmd="lmtpproxyd"	listen="/imap/socket/a"
	lmtp2	cmd="lmtpproxyd"	listen="/imap/socket/b"
	smmap	cmd="smmapd"	listen="/imap/socket/smmap"
	mupdate	cmd="/usr/cyrus/bin/mupdate"	listen=2004
}
`, "[:2004] [:143] [192.0.2.7:993] [:1109] [] [:2000] [] [] [127.0.0.1:2003 /run/murder/lmtp.sock] [/run/murder/socketmap.sock]", "GSSAPI"},
		{"new names", `SERVICES {
    imap4       cmd="/usr/sbin/cyrus imapd -U 100" listen="0.0.0.0:143" proto=tcp4
    imap6       cmd="/usr/sbin/cyrus imapd -U 100" listen="[::]:143" proto=tcp6
    imaps       cmd="imapd -U 100 -s" listen="imaps"
    pop3s       cmd="pop3d -s" listen="pop3s" babysit=true
    sieve       cmd="timsieved" listen="managesieve"
    lmtp        cmd="lmtpd" listen="10.1.2.3:24"
    mupdate     cmd="mupdate" listen="mupdate"
    metrics     cmd="promstatsd" listen="9100"
}
`, "[:3905] [:143] [:993] [] [:995] [:4190] [] [] [10.1.2.3:24] []", "see /metrics"},
		{"master and frontend", `SERVICES {
  mupdate  cmd="mupdate -m" listen="mupdate" prefork=1
  imaps    cmd="proxyd -s -C /etc/imapd-proxy.conf" listen="imaps"
}
`, "[:3905] [] [:993] [] [] [] [] [] [] []", "import that file too"},
	} {
		for end, services := range map[string]string{"LF": site.services, "CRLF": strings.ReplaceAll(site.services, "\n", "\r\n")} {
			in, _ := imported(t, options, services)
			in.Complete()
			c := in.Config
			got := fmt.Sprint(c.MUPDATE.Listen, c.IMAP.Listen, c.IMAP.ListenTLS, c.POP3.Listen, c.POP3.ListenTLS, c.Sieve.Listen, c.NNTP.Listen, c.NNTP.ListenTLS, c.LMTP.Listen, c.Socketmap.Listen)
			if got != site.listeners {
				t.Errorf("%s, %s: got  %s\nwant %s", site.name, end, got, site.listeners)
			}
			if notes := strings.Join(in.Notes, "\n"); !strings.Contains(notes, site.note) {
				t.Errorf("%s, %s: no %q in\n%s", site.name, end, site.note, notes)
			}
			usable(t, site.name, in)
		}
	}
}
