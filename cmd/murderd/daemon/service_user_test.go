package daemon

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Administrators change units by drop-ins, in /etc over /usr/lib.
func TestReadUnit(t *testing.T) {
	root := t.TempDir()
	etc, lib := filepath.Join(root, "etc"), filepath.Join(root, "lib")
	put := func(path, text string) {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	check := func(user, group string, more ...string) {
		t.Helper()
		if r := readUnit([]string{etc, lib}); r.user != user || r.group != group || !slices.Equal(r.more, more) {
			t.Errorf("got %+v", r)
		}
	}
	check("", "")
	put(lib+"/murderd.service", "[Unit]\nDescription=x\n[Service]\nUser=murder\nGroup=murder\n")
	check("murder", "murder")
	put(lib+"/murderd.service.d/sasl.conf", "[Service]\nSupplementaryGroups=sasl\n")
	put(etc+"/murderd.service.d/tls.conf", "[Service]\nSupplementaryGroups = ssl-cert mail\n")
	check("murder", "murder", "sasl", "ssl-cert", "mail")
	put(etc+"/murderd.service.d/sasl.conf", "[Service]\nUser=mail\n")
	check("mail", "murder", "ssl-cert", "mail")
	put(etc+"/murderd.service", "[Service]\nUser=cyrus\n")
	put(etc+"/murderd.service.d/zz.conf", "SupplementaryGroups=\n")
	put(etc+"/murderd.service.d/sasl.conf", "")
	check("cyrus", "")
}
