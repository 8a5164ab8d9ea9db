package authtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Realm is that of the test's KDC.
const Realm = "EXAMPLE.ORG"

// KDC is MIT Kerberos's server.
type KDC struct {
	*Process
	Env    []string // for its clients
	Keytab string

	t   testing.TB
	dir string
}

// StartKDC starts a KDC whose users have their name and "-pw" as password.
func StartKDC(t testing.TB, users ...string) *KDC {
	t.Helper()
	program := Need(t, "krb5-kdc", "krb5kdc", "/usr/sbin")
	k := &KDC{t: t, dir: t.TempDir()}
	k.Keytab = filepath.Join(k.dir, "keytab")
	port := FreePort(t)
	for name, text := range map[string]string{
		"krb5.conf": fmt.Sprintf("[libdefaults]\ndefault_realm = %[1]s\ndns_lookup_kdc = false\ndns_lookup_realm = false\nrdns = false\ndns_canonicalize_hostname = false\nudp_preference_limit = 1\nallow_rc4 = true\nallow_des3 = true\n[realms]\n%[1]s = {\nkdc = 127.0.0.1:%[2]s\n}\n", Realm, port),
		"kdc.conf":  fmt.Sprintf("[realms]\n%[1]s = {\ndatabase_name = %[2]s/principal\nkey_stash_file = %[2]s/stash\nkdc_listen = \"\"\nkdc_tcp_listen = 127.0.0.1:%[3]s\n}\n", Realm, k.dir, port),
	} {
		if err := os.WriteFile(filepath.Join(k.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	k.Env = append(os.Environ(), "KRB5_CONFIG="+k.dir+"/krb5.conf", "KRB5_KDC_PROFILE="+k.dir+"/kdc.conf", "KRB5CCNAME=FILE:"+k.dir+"/cache")
	k.run("", Need(t, "krb5-kdc", "kdb5_util", "/usr/sbin"), "create", "-s", "-r", Realm, "-P", Secret)
	for _, user := range users {
		k.Admin("addprinc -pw " + user + "-pw " + user)
	}
	k.Service("host/none")
	cmd := exec.Command(program, "-n")
	cmd.Env = k.Env
	k.Process = Run(t, "tcp", "127.0.0.1:"+port, cmd)
	return k
}

// Admin runs a command of kadmin.
func (k *KDC) Admin(command string) {
	k.t.Helper()
	k.run("", Need(k.t, "krb5-admin-server", "kadmin.local", "/usr/sbin"), "-r", Realm, "-q", command)
}

// Service adds services to the keytab.
func (k *KDC) Service(names ...string) {
	k.t.Helper()
	for _, name := range names {
		k.Admin("addprinc -randkey " + name)
		k.Admin("ktadd -k " + k.Keytab + " " + name)
	}
}

// Login gets a ticket for a user, whom Env's clients are from now on.
func (k *KDC) Login(user string) {
	k.t.Helper()
	k.run(user+"-pw\n", Need(k.t, "krb5-user", "kinit"), user)
}

func (k *KDC) run(stdin, program string, args ...string) {
	k.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stdin = k.Env, strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		k.t.Fatalf("%s %s: %v: %s", program, args, err, out)
	}
}
