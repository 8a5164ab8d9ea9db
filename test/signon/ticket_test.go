//go:build cyrus

package signon

import (
	"context"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"murder/internal/auth/authtest"
)

// Cyrus's test programs log in by ticket to all protocols, and are told why not in the log.
func TestTickets(t *testing.T) {
	imtest := authtest.Need(t, "cyrus-clients", "imtest", "/usr/lib/cyrus/bin")
	kdc := authtest.StartKDC(t, "u1", "u2", "cyrus")
	r := start(t, "users.kerberos.keytab="+kdc.Keytab, "users.kerberos.realm="+authtest.Realm)
	host, _, _ := net.SplitHostPort(r.Addr("f1", "imap"))
	kdc.Service("imap/"+host, "sieve/"+host)
	try := func(program, protocol string, args ...string) string {
		t.Helper()
		_, port, _ := net.SplitHostPort(r.Addr("f1", protocol))
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		cmd := exec.CommandContext(ctx, strings.TrimSuffix(imtest, "imtest")+program, append(args, "-m", "GSSAPI", "-p", port, host)...)
		cmd.Env, cmd.Stdin = kdc.Env, strings.NewReader("")
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
	kdc.Login("u1")
	if out := try("imtest", "imap"); !strings.Contains(out, "Authenticated.") || !strings.Contains(out, "Security strength factor: 0") {
		t.Errorf("imtest: %s", out)
	}
	if out := try("imtest", "imap", "-u", "u2"); !strings.Contains(out, "AUTHORIZATIONFAILED") {
		t.Errorf("u1 as u2: %s", out)
	}
	kdc.Login("cyrus")
	if out := try("imtest", "imap", "-u", "u2"); !strings.Contains(out, "Authenticated.") || len(r.log("msg=login", "user=u2", "by=cyrus", "mech=GSSAPI")) != 1 {
		t.Errorf("an administrator as u2: %s", out)
	}
	if out := try("pop3test", "pop3"); !strings.Contains(out, "GSSAPI") {
		t.Errorf("pop3test: %s", out)
	}
	// A key of another service in the same file opens nothing, and a renewed key counts without a restart.
	kdc.Admin("cpw -randkey imap/" + host)
	kdc.Login("u1")
	if out := try("imtest", "imap"); strings.Contains(out, "Authenticated.") || len(r.log("no key for imap/"+host, "number 3", "it has 2")) != 1 {
		t.Errorf("a key that the keytab lacks: %s\n%s", out, r.log("source=kerberos"))
	}
	kdc.Admin("ktadd -k " + kdc.Keytab + " imap/" + host)
	kdc.Login("u1")
	if out := try("imtest", "imap"); !strings.Contains(out, "Authenticated.") {
		t.Errorf("after the keytab was renewed: %s", out)
	}
}

// Every key type of MIT Kerberos either logs in, or is refused with its name in the log.
func TestTicketKeyTypes(t *testing.T) {
	t.Parallel()
	kdc := authtest.StartKDC(t, "u1")
	s := &site{rig: start(t, "users.kerberos.keytab="+kdc.Keytab, "users.kerberos.realm="+authtest.Realm), kdc: kdc}
	s.host, _, _ = net.SplitHostPort(s.Addr("f1", "imap"))
	service := "imap/" + s.host
	kdc.Service(service)
	for _, kind := range []string{"aes128-cts-hmac-sha1-96", "aes256-cts-hmac-sha1-96", "aes128-cts-hmac-sha256-128", "aes256-cts-hmac-sha384-192",
		"arcfour-hmac", "des3-cbc-sha1", "camellia128-cts-cmac", "camellia256-cts-cmac"} {
		for _, serviceKey := range []string{kind, "aes256-cts-hmac-sha1-96"} {
			kdc.Admin("ktadd -e " + serviceKey + ":normal -k " + kdc.Keytab + " " + service)
			kdc.Admin("set_string " + service + " session_enctypes " + kind)
			kdc.Login("u1")
			named := func() int { return len(s.log(`msg="login refused"`, kind, "which is not supported")) }
			before, works := named(), strings.HasPrefix(kind, "aes")
			if out := s.ticket("imtest", "imap"); strings.Contains(out, "Authenticated.") != works || !works && named() != before+1 {
				t.Errorf("session key %s, service key %s: %s\n%s", kind, serviceKey, out, s.log("source=kerberos"))
			}
		}
	}
}
