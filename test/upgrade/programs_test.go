package upgrade

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/kit/harness"
)

// make test runs this first and alone, so that the compiler does not make the nodes of other tests miss their timeouts.
func TestProgramsBuild(t *testing.T) {
	if _, err := harness.Binaries(); err != nil {
		t.Fatal(err)
	}
}

// TestReleasesBuild does the same for make test-upgrade.
func TestReleasesBuild(t *testing.T) {
	p := build(t)
	wantVersion(t, p.older, older)
	wantVersion(t, p.newer, newer)
	wantVersion(t, harness.Build(t, newer, "skew"), newer)

	for _, r := range []harness.Release{harness.Releases[0], harness.Releases[1], harness.Latest()} { // only make test-slow runs the others
		wantVersion(t, r.Programs(t), r.Commit)
	}
}

func wantVersion(t *testing.T, dir, version string) {
	t.Helper()
	out, err := exec.Command(filepath.Join(dir, "murderd"), "version").CombinedOutput()
	if err != nil || !strings.Contains(string(out), version) {
		t.Errorf("want version %s, got %q, %v", version, out, err)
	}
}
