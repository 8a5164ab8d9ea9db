package cyrus

import (
	"cmp"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Release is a release of Cyrus, such as "3.10". The empty one is the default: $MURDER_CYRUS, or else the installed Cyrus.
type Release string

// The releases that Debian packages.
const (
	Release32  Release = "3.2"
	Release36  Release = "3.6"
	Release310 Release = "3.10"
	Release312 Release = "3.12"
)

// Releases lists them, oldest first.
var Releases = []Release{Release32, Release36, Release310, Release312}

// suites are the Debian suites that package the releases.
var suites = map[Release]string{Release32: "bullseye", Release36: "bookworm", Release310: "trixie", Release312: "sid"}

const debianPrograms = "/usr/lib/cyrus/bin"

// Require skips the test unless this run may use the release. 3.2 and 3.12 come from Debian's old and unstable suites, on
// which make check-full must not depend, so they need MURDER_RELEASES=1 (make test-releases). CI sets MURDER_RELEASES=0, which
// allows only the default release. Start calls it for the releases of its nodes.
func (r Release) Require(t testing.TB) {
	t.Helper()
	if r != "" && os.Getenv("MURDER_RELEASES") == "0" {
		t.Skipf("needs Cyrus %s: run by make test-cyrus", r)
	}
	if (r == Release32 || r == Release312) && os.Getenv("MURDER_RELEASES") == "" && string(r) != os.Getenv("MURDER_CYRUS") {
		t.Skipf("needs Cyrus %s: run by make test-releases, or set MURDER_RELEASES=1", r)
	}
	if _, err := r.installation(); err != nil {
		Lacking(t, err.Error())
	}
}

// AtLeast reports whether the release is the given one, such as 3, 10, or a later one. Use it only for known differences.
func (r Release) AtLeast(t testing.TB, major, minor int) bool {
	t.Helper()
	in, err := r.installation()
	if err != nil {
		t.Fatal(err)
	}
	return slices.Compare(in.version[:], []int{major, minor}) >= 0
}

// AtLeast is Release.AtLeast for the default release.
func AtLeast(t testing.TB, major, minor int) bool {
	t.Helper()
	return Release("").AtLeast(t, major, minor)
}

// installation says where a release's programs are.
type installation struct {
	root     string // a root file system whose /usr replaces the host's; empty for none
	programs string // as the node sees it
	version  [2]int
}

// has reports whether the installation includes a program.
func (in installation) has(program string) bool {
	_, err := os.Stat(filepath.Join(in.root, in.programs, program))
	return err == nil
}

func (in installation) withVersion() (installation, error) {
	cmd := exec.Command(filepath.Join(in.programs, "master"), "-V")
	if in.root != "" {
		cmd = exec.Command("chroot", in.root, cmd.Path, "-V")
	}
	out, err := cmd.Output()
	if err != nil {
		return in, fmt.Errorf("%s: %w", cmd, err)
	}
	if _, err = fmt.Sscanf(string(out), "cyrus-imapd %d.%d", &in.version[0], &in.version[1]); err != nil {
		return in, fmt.Errorf("reading Cyrus's version %q: %w", out, err)
	}
	return in, nil
}

func (in installation) release() Release {
	return Release(fmt.Sprintf("%d.%d", in.version[0], in.version[1]))
}

var installations sync.Map // Release to func() (installation, error)

// installation finds a release, and unpacks it at its first use on this machine.
func (r Release) installation() (installation, error) {
	r = cmp.Or(r, Release(os.Getenv("MURDER_CYRUS")))
	find, _ := installations.LoadOrStore(r, sync.OnceValues(r.find))
	return find.(func() (installation, error))()
}

//go:embed unpack-release
var unpackScript string

func (r Release) find() (installation, error) {
	if strings.Contains(string(r), "/") { // built from source, with --bindir, --sbindir and --libexecdir at this directory
		return installation{programs: string(r)}.withVersion()
	}
	host, err := installation{programs: debianPrograms}.withVersion()
	if r == "" || err == nil && host.release() == r {
		return host, err
	}
	suite, ok := suites[r]
	if !ok {
		return installation{}, fmt.Errorf("unknown Cyrus release %q: use one of %v, or a directory of programs", r, Releases)
	}
	root := filepath.Join(cmp.Or(os.Getenv("MURDER_CACHE"), "/var/cache/murder-test"), suite)
	if _, err := os.Stat(root); err != nil {
		if out, err := exec.Command("sh", "-c", unpackScript, "unpack-release", suite, root).CombinedOutput(); err != nil {
			return installation{}, fmt.Errorf("unpacking Cyrus %s from Debian %s (needs root and mmdebstrap): %w\n%s", r, suite, err, out)
		}
	}
	in, err := installation{root: root, programs: debianPrograms}.withVersion()
	if err == nil && in.release() != r {
		err = fmt.Errorf("%s has Cyrus %s instead of %s: update the list of suites in test/cyrus/release.go", root, in.release(), r)
	}
	return in, err
}

// Release returns the release that the node runs, never the empty one.
func (n *Node) Release() Release { return n.cyrus.release() }

// PackagedConf returns the directory with the imapd.conf and cyrus.conf that the default release was installed with.
func PackagedConf(t testing.TB) string {
	t.Helper()
	in, err := Release("").installation()
	if err != nil {
		t.Fatal(err)
	}
	return in.root + "/etc"
}
