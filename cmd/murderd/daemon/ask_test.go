package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/auth/authtest"
	"murder/internal/config"
)

// "config check --ask" names a directory that answers, but lets nobody in.
func TestAskSources(t *testing.T) {
	slapd := authtest.StartSlapd(t, "", authtest.Person("alice"))
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(authtest.Secret), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"uid": "users.ldap.campus: answers\n", "uidd": "users.ldap.campus: none of 1 users has uidd, the attribute that name refers to: for example uid=alice,"} {
		var c config.Config
		c.Users.LDAP = map[string]config.LDAP{"campus": {
			URLs: []string{slapd.Secure}, CAFile: slapd.CA, BindDN: authtest.Service, PasswordFile: secret,
			Base: authtest.People, Filter: "(uid=%u)", Name: name,
		}}
		var out strings.Builder
		err := askSources(t.Context(), &c, &out)
		if !strings.HasPrefix(out.String(), want) || (err == nil) != (name == "uid") {
			t.Errorf("%s: %s%s", name, out.String(), fmt.Sprint(err))
		}
	}
}
