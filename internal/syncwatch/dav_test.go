package syncwatch

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
	"time"
)

func TestOnlyRecentDatabasesAreRebuilt(t *testing.T) {
	since := time.Unix(1767225600, 0)
	dir := fstest.MapFS{
		"user/uuid/a/b/abc/dav.db":                  {ModTime: since},
		"user/uuid/a/b/abc/sub.db":                  {ModTime: since},
		"user/uuid/a/b/abd/dav.db":                  {ModTime: since.Add(-time.Second)},
		"user/j/jane.doe.dav":                       {ModTime: since.Add(2 * time.Second)},
		"domain/e/example.org/user/j/jane.dav":      {ModTime: since.Add(time.Second)},
		"domain/e/example.org/user/j/jane.dav.seen": {ModTime: since},
	}

	var got []string
	for _, file := range changedDAV(dir, since) {
		if user, named := userInName(file); named {
			file = user
		}
		got = append(got, file)
	}
	if want := []string{"jane.doe", "jane@example.org", "user/uuid/a/b/abc/dav.db"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlyAnotherMasterHasCrashed(t *testing.T) {
	file := filepath.Join(t.TempDir(), runningFile)
	if _, crashed := lastRun(file, "1"); crashed {
		t.Error("a normal stop counts as a crash")
	}

	if err := os.WriteFile(file, []byte("1"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, crashed := lastRun(file, "1"); crashed {
		t.Error("a restart of this service alone counts as a crash")
	}
	if last, crashed := lastRun(file, "2"); !crashed || last.IsZero() {
		t.Errorf("after a crash: got %v, %v", last, crashed)
	}
}
