package house

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// The rules for logging in to a backend as its administrator exist once, in backends.Admin.
func TestOneAdministratorLogin(t *testing.T) {
	root := os.DirFS("../..")
	err := fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") ||
			under(name, "test") || path.Dir(name) == "cluster/backends" {
			return err
		}
		text, err := fs.ReadFile(root, name)
		if regexp.MustCompile(`(?m)^[^/\n]*cyrusadmin\.Dialer`).Match(text) {
			t.Errorf("%s uses cyrusadmin.Dialer: use backends.Admin", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
