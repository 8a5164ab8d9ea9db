package cyrushost

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// Dirs are where Debian, Fedora and a build from source put Cyrus's programs.
var Dirs = []string{"/usr/lib/cyrus/bin", "/usr/libexec/cyrus-imapd", "/usr/sbin", "/usr/local/libexec", "/usr/local/sbin",
	"/usr/cyrus/libexec", "/usr/cyrus/sbin", "/usr/lib/cyrus-imapd", "/usr/cyrus/bin"}

// Find returns the directory of a program, or "". It searches near the programs that Cyrus is known to run, then
// Dirs, and then PATH.
func Find(program string, inUse ...string) string {
	var near []string
	for _, path := range inUse {
		if dir := filepath.Dir(path); dir != "/usr/sbin" { // Debian has links to some programs there
			near = append(near, dir)
		}
	}

	for _, dir := range slices.Concat(withSiblings(near), Dirs, withSiblings(filepath.SplitList(os.Getenv("PATH")))) {
		if _, err := exec.LookPath(filepath.Join(dir, program)); err == nil {
			return dir
		}
	}
	return ""
}

// withSiblings drops relative directories. Cyrus splits its programs between libexec and sbin (master.c, get_executable).
func withSiblings(dirs []string) (all []string) {
	for _, dir := range dirs {
		if filepath.IsAbs(dir) {
			all = append(all, filepath.Clean(dir), filepath.Join(dir, "../libexec"), filepath.Join(dir, "../sbin"))
		}
	}
	return all
}
