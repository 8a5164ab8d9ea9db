//go:build cyrus

package signon

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/auth/authtest"
	"murder/test/kit/harness"
)

// phonePassword has the form of a generated app password.
const phonePassword = "abcdefghijklmnop"

// appPasswords writes a file in which each user has phonePassword.
func appPasswords(t *testing.T, users ...string) string {
	t.Helper()
	const salt = "12345678"
	sum := sha256.Sum256([]byte(phonePassword + salt))
	var text strings.Builder
	for _, user := range users {
		fmt.Fprintf(&text, "%s:{SSHA256}%s:phone\n", user, base64.StdEncoding.EncodeToString(append(sum[:], salt...)))
	}
	file := filepath.Join(t.TempDir(), "app-passwords")
	if err := os.WriteFile(file, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// configCheck runs "murderd config check --ask" with the frontend's configuration.
func (r *rig) configCheck() (string, error) {
	r.t.Helper()
	bin, err := harness.Binaries()
	if err != nil {
		r.t.Fatal(err)
	}
	out, err := exec.Command(filepath.Join(bin, "murderd"), "config", "check", "--ask", "--config", r.Env("F1_CONFIG")).CombinedOutput()
	return string(out), err
}

func (r *rig) wantLogin(t *testing.T, user, password, want string) {
	t.Helper()
	if got := r.login(user, password); got != want {
		t.Errorf("%s with %s: %s, want %s", user, password, got, want)
	}
}

// The examples of docs/guides/ldap.md against a real domain controller. Only addresses and files are changed.
func TestSambaDomain(t *testing.T) {
	const (
		refused  = "AUTHENTICATIONFAILED"
		security = "groupType: -2147483646"
		list     = "groupType: 2"
		groups   = "OU=Groups," + authtest.Domain
		admins   = "CN=mailadmins," + groups
	)
	dc := authtest.StartSamba(t)
	dn := map[string]string{}
	for _, name := range []string{"boss", "reader", "disabled", "expired", "locked", "reset"} {
		dn[name] = dc.AddUser(name, name+"-pw")
	}
	dn["alice"] = dc.AddUser("alice", "alice-pw", "mail: boss@example.org") // the local part is another user's account name
	dc.Set(dn["disabled"], "userAccountControl", "514")
	dc.Set(dn["expired"], "accountExpires", "132000000000000000")
	dc.Set(dn["alice"], "accountExpires", "160000000000000000")
	dc.Set(dn["reset"], "pwdLastSet", "0")
	dc.Add(groups, "objectClass: organizationalUnit")
	dc.Add("OU=Lists,"+groups, "objectClass: organizationalUnit")
	group := func(dn, name, kind, member string) {
		dc.Add(dn, "objectClass: group", "sAMAccountName: "+name, kind, "member: "+member)
	}
	group(admins, "mailadmins", security, dn["boss"])
	group("CN=mailadmins,OU=Lists,"+groups, "mailadmins-list", list, dn["reader"])
	group("CN=Staff,"+groups, "Staff", security, dn["alice"])
	group("CN=outer,"+groups, "outer", security, "CN=Staff,"+groups)
	group("CN=everybody,"+groups, "everybody", security, "CN=Domain Users,CN=Users,"+authtest.Domain)
	group("CN=news,"+groups, "news", list, dn["alice"])

	frontend := func(t *testing.T, table string, replace map[string]string, set ...string) *rig {
		t.Helper()
		keys := map[string]string{"urls": `["` + dc.Secure + `"]`, "ca_file": dc.CA, "bind_password_file": secretFile(t, authtest.Secret)}
		maps.Copy(keys, replace)
		return start(t, append(example(t, table, keys), set...)...)
	}
	wantAdmin := func(t *testing.T, r *rig) {
		t.Helper()
		for user, want := range map[string]string{"boss": "OK", "reader": "AUTHORIZATIONFAILED"} {
			if got := r.plain("alice", user, user+"-pw"); got != want {
				t.Errorf("%s acting as alice: %s, want %s", user, got, want)
			}
		}
	}

	t.Run("example", func(t *testing.T) {
		r := frontend(t, "users.ldap.ad", nil, `users.admins=["group:`+strings.ToLower(admins)+`"]`,
			"users.app_passwords="+appPasswords(t, "alice", "disabled", "expired", "locked", "reset"))
		for _, name := range []string{"alice", "ALICE", "alice@ad.example.org", "boss@example.org"} {
			r.wantLogin(t, name, "alice-pw", "OK")
		}
		r.wantLogin(t, "alice@other.example", "alice-pw", refused)
		r.wantLogin(t, "alice", "wrong", refused)
		out, _ := r.ctl("", "user", "test", "boss@example.org")
		if !strings.Contains(out, "known as alice: groups domain users, everybody, outer, staff, ") || strings.Contains(out, "news") {
			t.Errorf("want nested and primary groups, and no distribution list: %s", out)
		}
		wantAdmin(t, r)

		for user, want := range map[string][2]string{"alice": {"OK", "OK"}, "disabled": {refused, refused}, "expired": {refused, refused}, "reset": {"EXPIRED", "OK"}} {
			r.wantLogin(t, user, user+"-pw", want[0])
			r.wantLogin(t, user, phonePassword, want[1])
		}
		out, err := r.configCheck()
		if err != nil || !strings.Contains(out, "ignore_state lists accountExpires): "+dn["expired"]) {
			t.Errorf("config check: %v: %s", err, out)
		}

		dc.Set(authtest.Domain, "lockoutThreshold", "3")
		for i := range 3 {
			r.wantLogin(t, "locked", fmt.Sprint("wrong", i), refused)
		}
		r.wantLogin(t, "locked", "locked-pw", refused)
		r.wantLogin(t, "locked", phonePassword, refused)
		if len(r.log("login refused", "user=locked", "data 775")) == 0 {
			t.Errorf("the log does not name the lockout: %s", r.log("user=locked"))
		}
		// The lockout ends, but lockoutTime stays in the entry until the next login with a password.
		dc.Set(authtest.Domain, "lockoutDuration", "-1")
		authtest.Await(t, "the app password to work again", func() bool { return r.login("locked", phonePassword) == "OK" })
		dc.Set(authtest.Domain, "lockoutThreshold", "0")
		authtest.Await(t, "the password to work again", func() bool { return r.login("locked", "locked-pw") == "OK" })
	})

	t.Run("forest", func(t *testing.T) {
		r := frontend(t, "users.ldap.forest", map[string]string{"urls": `["` + dc.Catalog + `"]`}, "namespace.virtdomains=true")
		r.wantLogin(t, "boss@example.org", "alice-pw", "OK")
		if out, _ := r.ctl("", "user", "test", "boss@example.org"); !strings.Contains(out, "known as alice@ad.example.org: groups domain users, ") {
			t.Error(out)
		}
	})

	// A search by cn finds the distribution list too.
	byName := map[string]string{"groups": "", "group_name": "cn", "group_filter": "(&(objectClass=group)(member:1.2.840.113556.1.4.1941:=%D))", "group_base": groups}
	t.Run("short group name", func(t *testing.T) {
		wantAdmin(t, frontend(t, "users.ldap.ad", byName, `users.admins=["group:mailadmins"]`))
	})

	t.Run("missing group_base", func(t *testing.T) {
		r := frontend(t, "users.ldap.ad", map[string]string{"group_base": "OU=Teams," + authtest.Domain})
		if out, err := r.configCheck(); err == nil || !strings.Contains(out, "is group_base right?") {
			t.Errorf("config check: %v: %s", err, out)
		}
	})
}

// With the OpenLDAP example, the entry decides about app passwords, the mailbox and the right to act for others.
func TestDirectoryEntryDecides(t *testing.T) {
	t.Parallel()
	r, slapd := campus(t, `users.admins=["group:CN=MailAdmins, OU=Groups, DC=example, DC=org"]`, `users.proxies=["group:helpdesk"]`,
		"users.app_passwords="+appPasswords(t, "bob"))
	member := func(user string) string {
		return "\nobjectClass: groupOfNames\nmember: uid=" + user + "," + authtest.People
	}
	slapd.Add(authtest.Person("boss"), authtest.Person("reader"), "dn: ou=lists,ou=groups\nobjectClass: organizationalUnit",
		"dn: cn=mailadmins,ou=groups"+member("boss"), "dn: cn=mailadmins,ou=lists,ou=groups"+member("reader"), "dn: cn=helpdesk"+member("reader"))
	for user, want := range map[string]string{"boss": "OK", "reader": "AUTHORIZATIONFAILED"} {
		if got := r.plain("alice", user, user+"-pw"); got != want {
			t.Errorf("%s acting as alice: %s, want %s", user, got, want)
		}
	}
	slapd.Set("uid=alice,ou=people", "uid", "a.smith", "alice")
	if out, _ := r.ctl("", "user", "test", "alice"); !strings.Contains(out, "known as alice:") {
		t.Error(out)
	}
	r.wantLogin(t, "bob", phonePassword, "OK")
	slapd.Set("uid=bob,ou=people", "pwdAccountLockedTime", "000001010000Z")
	r.wantLogin(t, "bob", phonePassword, "AUTHENTICATIONFAILED")
	out, err := r.configCheck()
	for _, want := range []string{"pwdAccountLockedTime): uid=bob,", "outside group_base (widen or remove it to use them): cn=helpdesk,", "group:helpdesk gives no rights if"} {
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("config check: want %q: %v: %s", want, err, out)
		}
	}
}
