package fileplan

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestPathsThatOthersCanChangeAreRefused(t *testing.T) {
	trusted := Writers{UIDs: []int{os.Geteuid(), 76}, GIDs: []int{os.Getegid(), 50}}
	for name, c := range map[string]struct{ setup, path, refusal string }{
		"packaged":              {"", "etc/conf", ""},
		"new directory":         {"", "etc/new/conf", ""},
		"readable by a group":   {"chown :8 etc/conf; chmod 640 etc/conf", "etc/conf", ""},
		"trusted owner":         {"chown 76:8 etc etc/conf", "etc/conf", ""},
		"trusted group":         {"chown :50 etc; chmod 2775 etc", "etc/new", ""},
		"links":                 {`ln -s "$PWD/etc" a; ln -s ../a/conf etc/b`, "etc/b", ""},
		"in a sticky directory": {"chmod 1777 etc", "etc/conf", ""},

		"other owner":         {"chown 999 etc/conf", "etc/conf", "conf belongs to user 999"},
		"other's directory":   {"chown 999 etc", "etc/conf", "etc belongs to user 999"},
		"other's link":        {"ln -s conf etc/a; chown -h 999 etc/a", "etc/a", "a belongs to user 999"},
		"other group":         {"chown :8 etc/conf; chmod 660 etc/conf", "etc/conf", "writable by group 8"},
		"open file":           {"chmod 666 etc/conf", "etc/conf", "conf is writable by all"},
		"new in a sticky one": {"chmod 1777 etc", "etc/new", "etc is writable by all"},
		"link on the way":     {"ln -s ../etc/conf open/a; ln -s open/a b", "b", "open is writable by all"},
		"dangling link":       {"ln -s open/new a", "a", "open is writable by all"},
		"dots after a link":   {"mkdir open/d; ln -s ../open/d etc/a", "etc/a/../conf", "open is writable by all"},
		"loop":                {"ln -s a a", "a", "too many levels"},
	} {
		t.Run(name, func(t *testing.T) {
			if strings.Contains(c.setup, "chown") && os.Geteuid() != 0 {
				t.Skip("needs root")
			}
			t.Chdir(t.TempDir())
			script := "umask 022; mkdir etc; mkdir -m 777 open; touch etc/conf; " + c.setup
			if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}

			err := trusted.Check(c.path)
			if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("got %v, want %q", err, c.refusal)
			}
		})
	}
}
