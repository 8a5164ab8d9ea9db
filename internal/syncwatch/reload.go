package syncwatch

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"murder/internal/cyrusconf/syntax"
)

// checkReload returns why the master with that command line must not be reloaded. A reload must neither stop Cyrus nor start
// replication before the operator does.
func checkReload(args []string, lastStart time.Time) error {
	path := confPath(args)
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	var stat unix.Stat_t
	if err := unix.Stat(path, &stat); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if time.Unix(stat.Ctim.Unix()).After(lastStart) { // mv and cp -p keep the modification time
		return fmt.Errorf("%s has changed, and may not have been applied", path)
	}
	return checkExecutables(string(text), programDirs(args[0]))
}

// checkExecutables finds an entry on which the master would exit (master.c, add_service and add_daemon).
func checkExecutables(cyrusConf string, dirs []string) error {
	sections, err := syntax.Sections(cyrusConf)
	if err != nil {
		return err
	}

	for _, s := range sections {
		if s.Ignored || s.Name != "SERVICES" && s.Name != "DAEMON" {
			continue
		}
		for _, e := range s.Entries {
			if !isInstalled(e.Executable, dirs) {
				return fmt.Errorf("line %d: cannot find the executable %s, so a reload could stop Cyrus", e.Line, e.Executable)
			}
		}
	}
	return nil
}

func isInstalled(program string, dirs []string) bool {
	if filepath.IsAbs(program) {
		dirs = []string{"/"}
	}
	return slices.ContainsFunc(dirs, func(dir string) bool {
		info, err := os.Stat(filepath.Join(dir, program))
		return err == nil && info.Mode().IsRegular() && info.Mode()&unix.S_IXUSR != 0
	})
}

// programDirs derives the master's compiled-in libexec and sbin directories from its own path (master.c, get_executable). Debian
// has one directory for both. /proc/PID/exe is unreadable once the master has changed its user.
func programDirs(command string) []string {
	path, err := exec.LookPath(command)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		return nil
	}

	dirs := []string{filepath.Dir(path)}
	if prefix, _, ok := strings.Cut(path, "/libexec/"); ok {
		dirs = append(dirs, prefix+"/sbin")
	}
	return dirs
}
