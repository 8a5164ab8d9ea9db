package cyrus

import (
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"murder/test/kit/harness"
)

// diskVariable is set while the temporary files are in memory. It has the directory that they would be in otherwise.
const diskVariable = "MURDER_DISK"

// The mount is private, so it ends with the last process even after a kill. All runs share the empty directory.
const inMemoryScript = `
export TMPDIR=${TMPDIR:-/tmp}/mem
mkdir -p "$TMPDIR"
mount -t tmpfs -o mode=1777 tests "$TMPDIR"
exec "$@"
`

// RunInMemory starts the test program again with its temporary files in memory, so it must be called before any test.
// Cyrus syncs every change several times, and on a disk all sites wait for one journal. Only a power cut shows a missing sync,
// and those tests have their own file systems.
//
// It returns the TempDir for a rig that must not be in memory, or "" if all files stay on the disk.
func RunInMemory() (onDisk string) {
	if dir := os.Getenv(diskVariable); dir != "" {
		return dir
	}

	isBenchmark := slices.ContainsFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.bench=") || arg == "-test.bench" })
	needsDisk := isBenchmark || harness.IsLong() || os.Getenv("MURDER_KEEP") != ""
	if !needsDisk && len(Missing("unshare")) == 0 {
		cmd := exec.Command("unshare", append([]string{"--mount", "sh", "-ec", inMemoryScript, "sh"}, os.Args...)...)
		log.Fatal(syscall.Exec(cmd.Path, cmd.Args, append(os.Environ(), diskVariable+"="+os.TempDir())))
	}
	return ""
}
