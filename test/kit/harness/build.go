package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var build struct {
	once sync.Once
	dir  string
	err  error
}

// Main runs a package's tests and removes what the harness has built for them.
func Main(m *testing.M) { Exit(m.Run()) }

// Exit is the end of a TestMain that has more to do than Main.
func Exit(code int) {
	if build.dir != "" && os.Getenv("MURDER_BIN") == "" {
		os.RemoveAll(build.dir)
	}
	if release.dir != "" {
		os.RemoveAll(release.dir)
	}
	os.Exit(code)
}

// Build builds the programs into a directory of the test, with a version and further build tags.
func Build(t testing.TB, version string, tags ...string) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("go", "build", "-tags", strings.Join(append([]string{"hashicorpmetrics"}, tags...), ","),
		"-ldflags", "-X main.version="+version, "-o", dir, "murder/cmd/murderd", "murder/cmd/murderctl")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("building version %s: %v\n%s", version, err, out)
	}
	return dir
}

// released is the commit whose programs count as the first release: what they stored and offered holds for ever.
const released = "a6fdcfc"

var release struct {
	once sync.Once
	dir  string
	err  error
}

// Released returns the directory with the programs of the first release, built from the history of this tree at the first
// call. Their clocks can be moved (cluster/clock_skew.go).
func Released(t testing.TB) string {
	t.Helper()
	top, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err == nil {
		err = exec.Command("git", "cat-file", "-e", released).Run()
	}
	if err != nil {
		t.Skipf("commit %s is not here, for this is no clone, or a shallow one: git fetch --unshallow", released)
	}
	release.once.Do(func() {
		if release.dir, release.err = os.MkdirTemp("", "murder-release"); release.err != nil {
			return
		}
		cmd := exec.Command("sh", "-c", `mkdir "$3/tree" && git -C "$1" archive "$2" | tar -x -C "$3/tree" && cd "$3/tree" &&
			go build -tags hashicorpmetrics,skew -ldflags "-X main.version=$2" -o "$3" ./cmd/murderd ./cmd/murderctl`,
			"sh", strings.TrimSpace(string(top)), released, release.dir)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false -trimpath")
		if out, err := cmd.CombinedOutput(); err != nil {
			release.err = fmt.Errorf("building the release: %w\n%s", err, out)
		}
	})
	if release.err != nil {
		t.Fatal(release.err)
	}
	return release.dir
}

// Binaries returns the directory with murderd and murderctl: $MURDER_BIN, or a fresh build, made at
// the first call.
func Binaries() (string, error) {
	build.once.Do(func() {
		if build.dir = os.Getenv("MURDER_BIN"); build.dir != "" {
			build.dir, build.err = filepath.Abs(build.dir)
			return
		}
		if build.dir, build.err = os.MkdirTemp("", "murder"); build.err != nil {
			return
		}
		cmd := exec.Command("go", "build", "-o", build.dir, "murder/cmd/murderd", "murder/cmd/murderctl")
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			build.err = fmt.Errorf("building the programs: %w\n%s", err, out)
		}
	})
	return build.dir, build.err
}
