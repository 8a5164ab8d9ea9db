package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"murder/test/kit/parallel"
)

// Releases are the released commits, oldest first. Every later version must open what they stored and keep what they offered.
var Releases = []Release{{"a6fdcfc", 2}, {"88a2aeb", 3}, {"3d11829", 4}, {"94a61242", 5}, {"f9204268", 6}, {"850c4fa9", 7}}

// Release is a released commit and the newest cluster version that it supports.
type Release struct {
	Commit         string
	ClusterVersion uint32
}

// Latest returns the newest release.
func Latest() Release { return Releases[len(Releases)-1] }

// builds has one directory of programs per variant, below bin/ of the checkout. All test packages and later runs share
// them: go build does not link a program that is up to date.
var builds struct {
	sync.Mutex
	root      string
	temporary bool                    // the checkout is read-only, so root is removed at the end
	done      map[string]func() error // by variant
	running   sync.Mutex              // held during a build
}

// Main runs a package's tests, two per CPU at a time, and removes the harness's temporary files.
func Main(m *testing.M) {
	parallel.PerCPU(2)
	Exit(m.Run())
}

// Exit is the end of a TestMain that has more to do than Main.
func Exit(code int) {
	if builds.temporary {
		os.RemoveAll(builds.root)
	}
	os.Exit(code)
}

// Binaries returns the directory with murderd and murderctl: $MURDER_BIN, or a build of this tree.
func Binaries() (string, error) {
	if dir := os.Getenv("MURDER_BIN"); dir != "" {
		return filepath.Abs(dir)
	}
	return buildOnce("current", func(dir string) error { return compile("", dir, "") })
}

// Build returns the directory with a build of this tree that has the given version and additional build tags.
func Build(t testing.TB, version string, tags ...string) string {
	t.Helper()
	dir, err := buildOnce(strings.Join(append([]string{version}, tags...), "-"), func(dir string) error {
		return compile("", dir, version, tags...)
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// Programs returns the directory with the release's programs, built from the Git history. Tests can move their clocks
// (cluster/clock_skew.go).
func (r Release) Programs(t testing.TB) string {
	t.Helper()
	if os.Getenv("MURDER_THIS_TREE_ONLY") != "" {
		t.Fatal("make test builds no earlier release: add this test to test/ci/upgrade.txt or slow.txt")
	}
	top := r.Require(t)
	dir, err := buildOnce(r.Commit, func(dir string) error {
		complete := filepath.Join(dir, "complete")
		if _, err := os.Stat(complete); err == nil {
			return nil // a commit never changes
		}
		tree, err := os.MkdirTemp("", "murder-release")
		if err != nil {
			return err
		}
		defer os.RemoveAll(tree)
		if out, err := exec.Command("sh", "-c", `git -C "$1" archive "$2" | tar -x -C "$3"`, "sh", top, r.Commit, tree).CombinedOutput(); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		if err := compile(tree, dir, r.Commit, "skew"); err != nil {
			return err
		}
		return os.WriteFile(complete, nil, 0o644)
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// Require skips the test unless the Git history has the release. It returns the root of the checkout.
func (r Release) Require(t testing.TB) string {
	t.Helper()
	top, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err == nil {
		err = exec.Command("git", "cat-file", "-e", r.Commit).Run()
	}
	if err != nil {
		t.Skipf("commit %s is missing: this is not a Git clone, or a shallow one (git fetch --unshallow)", r.Commit)
	}
	return strings.TrimSpace(string(top))
}

// buildOnce fills the directory of a variant at the first call in this process. Other processes wait meanwhile. Builds run one
// at a time, but a call for a finished one never waits: its test may be halfway through, with a deadline.
func buildOnce(variant string, fill func(dir string) error) (string, error) {
	builds.Lock()
	if builds.done == nil {
		if err := chooseRoot(); err != nil {
			builds.Unlock()
			return "", err
		}
		builds.done = map[string]func() error{}
	}
	dir, build := filepath.Join(builds.root, variant), builds.done[variant]
	if build == nil {
		build = sync.OnceValue(func() error {
			builds.running.Lock()
			defer builds.running.Unlock()
			return locked(dir, fill)
		})
		builds.done[variant] = build
	}
	builds.Unlock()
	if err := build(); err != nil {
		return dir, fmt.Errorf("building the programs (%s): %w", variant, err)
	}
	return dir, nil
}

func chooseRoot() error {
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return fmt.Errorf("go env GOMOD: %w", err)
	}
	// One per user, because some suites run as root.
	builds.root = filepath.Join(filepath.Dir(strings.TrimSpace(string(mod))), "bin", fmt.Sprint("test-", os.Geteuid()))
	if os.MkdirAll(builds.root, 0o755) != nil {
		builds.root, err = os.MkdirTemp("", "murder")
		builds.temporary = err == nil
	}
	return err
}

func locked(dir string, do func(dir string) error) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	for {
		if err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err == nil {
			return do(dir)
		} else if !errors.Is(err, syscall.EINTR) {
			return fmt.Errorf("locking %s: %w", dir, err)
		}
	}
}

// compile builds the programs of a source tree ("" for this one). It uses the Makefile's flags: with any others Go would
// compile all dependencies again. Its priority is low, so that the servers of other tests do not miss their timeouts.
func compile(tree, dir, version string, tags ...string) error {
	ldflags := "-s -w"
	if version != "" {
		ldflags += " -X main.version=" + version
	}
	cmd := exec.Command("nice", "go", "build", "-buildvcs=false", "-trimpath", "-tags", strings.Join(append([]string{"hashicorpmetrics"}, tags...), ","),
		"-ldflags", ldflags, "-o", dir, "murder/cmd/murderd", "murder/cmd/murderctl")
	cmd.Dir, cmd.Env = tree, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}
