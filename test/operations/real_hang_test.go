//go:build cyrus

package operations

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
)

// hangStorage blocks each open of a file in the spool, by never responding to fanotify. A tmpfs cannot be frozen.
func (m realMachine) hangStorage() (release func()) {
	var spool, parent unix.Stat_t
	must(unix.Stat(m.Dir()+"/spool", &spool))
	must(unix.Stat(m.Dir(), &parent))
	if spool.Dev == parent.Dev {
		fail(brokenTest, "the spool has no file system of its own")
	}

	fd, err := unix.FanotifyInit(unix.FAN_CLASS_CONTENT|unix.FAN_CLOEXEC, unix.O_RDONLY)
	must(err)
	must(unix.FanotifyMark(fd, unix.FAN_MARK_ADD|unix.FAN_MARK_FILESYSTEM, unix.FAN_OPEN_PERM, unix.AT_FDCWD, m.Dir()+"/spool"))
	return func() { must(unix.Close(fd)) }
}

// lockUser takes the lock of a user's namespace (Cyrus: user.c, _namelock_name_from_userid).
func (m realMachine) lockUser(user string) (release func()) {
	var held []*os.File
	must(filepath.WalkDir(m.Dir()+"/run/lock", func(path string, _ fs.DirEntry, err error) error {
		if !strings.HasSuffix(path, "*U*"+user+".lock") {
			return err
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		must(err)
		held = append(held, f)
		return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLKW, &unix.Flock_t{Type: unix.F_WRLCK})
	}))
	if len(held) == 0 {
		fail(brokenTest, user+" has no lock file")
	}

	return func() {
		for _, f := range held {
			f.Close()
		}
	}
}

func (m realMachine) eraseList() {
	for _, name := range []string{"mailboxes.db", "db.backup1", "db.backup2"} {
		must(os.RemoveAll(m.Dir() + "/conf/" + name))
	}
}

func (p *realPlatform) dataDir(node string) string {
	text, err := os.ReadFile(p.cluster.Env(strings.ToUpper(node) + "_CONFIG"))
	must(err)
	return string(regexp.MustCompile(`data_dir = "(.*)"`).FindSubmatch(text)[1])
}
