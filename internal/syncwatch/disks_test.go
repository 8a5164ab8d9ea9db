//go:build linux

package syncwatch

import (
	"os"
	"slices"
	"testing"
)

func TestFileSystems(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("/proc", dir+"/other disk"); err != nil {
		t.Fatal(err)
	}
	mounted := "36 35 0:5 / " + dir + `/other\040disk rw - proc proc rw` + "\n"

	for name, c := range map[string]struct {
		dirs      []string
		mountinfo string
		want      []string
	}{
		"one, with an unset option and a directory that Cyrus will create": {[]string{dir, "", dir + "/archive/a"}, "", []string{dir}},
		"a link to another":     {[]string{dir, dir + "/other disk"}, "", []string{dir, "/proc"}},
		"another mounted below": {[]string{dir}, mounted, []string{dir, dir + "/other disk"}},
	} {
		if got := fileSystems(c.dirs, c.mountinfo); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q", name, got)
		}
	}
	if hasOneJournal("/proc") {
		t.Error("an unknown file system would not be flushed")
	}
}
