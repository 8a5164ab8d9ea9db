package config

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Each example of the documentation is a configuration that can be used, once the files that it names are there.
func TestSignOnExamples(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/authentication.md")
	if err != nil {
		t.Fatal(err)
	}
	ldap, err := os.ReadFile("../../docs/guides/ldap.md")
	if err != nil {
		t.Fatal(err)
	}
	page = append(ldap, page...)
	blocks := regexp.MustCompile("(?s)```toml\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) < 7 {
		t.Fatalf("%d examples", len(blocks))
	}
	dir := t.TempDir()
	for _, block := range blocks {
		text := block[1]
		for _, file := range regexp.MustCompile(`/etc/murder/[\w.-]+`).FindAllString(text, -1) {
			if err := os.WriteFile(filepath.Join(dir, filepath.Base(file)), []byte("secret\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		text = strings.ReplaceAll(text, "/etc/murder", dir)
		rest := "[backends.default]\nauthname = \"murder\"\n"
		if !strings.Contains(text, "[tls]") {
			rest += "[tls]\ncert_file = \"" + dir + "/ldap.secret\"\nkey_file = \"" + dir + "/ldap.secret\"\n"
		}
		users := "file = \"" + dir + "/ldap.secret\"\n"
		if strings.Contains(text, "[users]\n") {
			text = strings.Replace(text, "[users]\n", "[users]\n"+users, 1)
		} else {
			rest += "[users]\n" + users
		}
		if _, err := Parse([]byte("[node]\nid = \"f1\"\nrole = \"frontend\"\n"+rest+text), "murderd.toml"); err != nil {
			t.Errorf("%s\n%v", block[1], err)
		}
	}
}

func TestSignOnMistakes(t *testing.T) {
	const ldap = "urls = [\"ldaps://x\"]\nbase = \"dc=x\"\n"
	for text, want := range map[string]string{
		"[users.ldap.a]\n" + ldap + "filtre = \"(uid=%u)\"":                                               `murderd.toml:6:1: users.ldap.a.filtre: unknown key; did you mean "filter"?`,
		"[users.ldap.a]\n" + ldap + "filter = \"(uid=%x)\"":                                               "users.ldap.a.filter: %x is unknown",
		"[users.ldap.a]\n" + ldap + "filter = \"(uid=alice)\"":                                            "does not refer to the user: it contains neither %u nor %n",
		"[users.ldap.a]\nbase = \"dc=x\"\nfilter = \"(uid=%u)\"\nurls = [\"http://x\"]":                   `"http://x" is not a server address: want ldaps://HOST or ldap://HOST or ldapi://HOST`,
		"[users.ldap.a]\n" + ldap + "filter = \"(uid=%u)\"\nbind_dn = \"cn=m\"":                           "users.ldap.a.bind_password_file: is not set",
		"[users.sql.a]\nurls = [\"postgres://u:secret@x/y\"]\nquery = \"SELECT password WHERE u = '%u'\"": "users.sql.a.urls: contains a password",
		"[users.sql.a]\nurls = [\"postgres://u@x/y\"]\nquery = \"SELECT password WHERE u = '%u\"":         "is not closed",
		"[users]\norder = [\"ldap.b\"]\n[users.ldap.a]\n" + ldap + "filter = \"(uid=%u)\"":                `lists "ldap.b", which is not configured; there are ldap.a`,
		"[users]\nremember = \"5\"":                                                                       `"5" is not a duration`,
		"[users]\ncertificate_name = [\"name\"]":                                                          `"name" is not valid: want email, upn, uid or cn`,
	} {
		_, err := Parse([]byte("[node]\nid = \"f1\"\n"+text), "murderd.toml")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\n%v\nwant %s", text, err, want)
		}
	}
}
