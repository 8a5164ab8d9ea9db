//go:build cyrus

package operations

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"murder/test/cyrus"
)

type realMachine struct{ *cyrus.Node }

// setConf waits until Cyrus has reloaded. Its master passes SIGHUP on to every process, and one that is waiting for the
// MUPDATE server then fails its command.
func (m realMachine) setConf(lines []string, up bool) {
	if m.HasSyncWatch() { // which expects the master to run sync_client
		daemon := ""
		if strings.Contains(strings.Join(lines, "\n"), "sync_log: yes") {
			daemon = "DAEMON {\n  syncclient cmd=\"sync_client -R -L\"\n}\n"
		}
		must(m.Extend("", daemon))
	}

	must(m.Configure(lines...))
	if up {
		reloads := func() int { return strings.Count(strings.Join(m.Log(), "\n"), "Services reconfigured") }
		before := reloads()
		must(m.Reload())
		await(stepLimit, func() bool { return reloads() > before })
	}
}

func (m realMachine) exec(limit time.Duration, program string, args ...string) error {
	_, err := m.ExecWithin(limit, program, args...)
	return err
}

func (m realMachine) startSyncClient() (stop func()) {
	if !m.HasSyncWatch() {
		return m.Daemon("sync_client", "-R", "-L")
	}

	must(m.ResumeReplication())
	return func() { must(m.StallReplication()) }
}

func (m realMachine) endLMTP(hung bool) {
	old, err := m.Servers("lmtpd")
	must(err)
	for _, pid := range old {
		_ = syscall.Kill(pid, syscall.SIGTERM) // it may have exited
	}
	await(stepLimit/3, func() bool {
		running, err := m.Servers("lmtpd")
		must(err)
		return hung || !slices.ContainsFunc(running, func(pid int) bool { return slices.Contains(old, pid) })
	})
}

var messageFile = regexp.MustCompile(`/\d+\.$`)

func (m realMachine) files() map[string][]string {
	found := map[string][]string{}
	for _, partition := range []string{"spool", "archive"} {
		must(filepath.WalkDir(filepath.Join(m.Dir(), partition), func(path string, _ fs.DirEntry, err error) error {
			if err == nil && messageFile.MatchString(path) {
				var text []byte
				text, err = os.ReadFile(path)
				if id := subject.FindSubmatch(text); id != nil {
					found[string(id[1])] = append(found[string(id[1])], filepath.Dir(path))
				}
			}
			if errors.Is(err, fs.ErrNotExist) { // Cyrus is at work
				return nil
			}
			return err
		}))
	}
	return found
}

func (m realMachine) hasSyncLog() bool {
	return slices.ContainsFunc([]string{"log", "log-run"}, func(name string) bool {
		info, err := os.Stat(m.Dir() + "/conf/sync/" + name)
		return err == nil && info.Size() > 0
	})
}

func (m realMachine) removeSyncLog() { must(os.RemoveAll(m.Dir() + "/conf/sync")) }

func (m realMachine) saveDisk() (restore func()) {
	volume, err := m.Snapshot(cyrus.AllData)
	must(err)
	return func() { must(m.Mount(volume)) }
}

func (m realMachine) erase()      { must(m.Erase(cyrus.AllData)) }
func (m realMachine) eraseSpool() { must(m.Erase(append([]string{"archive", "meta"}, cyrus.Spool...))) }

func (m realMachine) setSpool(state cyrus.SpoolState) { must(m.SetSpool(state)) }

func (m realMachine) lockSyncLog() {
	setMode(m.Dir()+"/conf/sync", 0o555)
	setMode(m.Dir()+"/conf/sync/log", 0o440)
}

func (m realMachine) lockDirectory(dir string) { setMode(dir, 0o500) }

func (m realMachine) unlock() {
	for _, dir := range m.unwritable() {
		setMode(dir, 0o755)
	}
	for _, log := range []string{"log", "log-run"} {
		setMode(m.Dir()+"/conf/sync/"+log, 0o640)
	}
}

func (m realMachine) locked() bool { return len(m.unwritable()) > 0 }

// unwritable returns the directories that a fault has locked. It searches, because a restore can bring them back.
func (m realMachine) unwritable() (dirs []string) {
	for _, root := range []string{"conf/sync", "spool", "archive"} {
		must(filepath.WalkDir(filepath.Join(m.Dir(), root), func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				var info fs.FileInfo
				if info, err = entry.Info(); err == nil && info.Mode()&0o200 == 0 {
					dirs = append(dirs, path)
				}
			}
			if errors.Is(err, fs.ErrNotExist) { // Cyrus is at work
				return nil
			}
			return err
		}))
	}
	return dirs
}

// setMode changes the permissions of a file, if it exists.
func setMode(path string, mode fs.FileMode) {
	if err := os.Chmod(path, mode); !errors.Is(err, fs.ErrNotExist) {
		must(err)
	}
}
