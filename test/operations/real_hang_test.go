//go:build cyrus

package operations

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"murder/test/kit/mailuser"
)

// hangStorage blocks each open of a file in the spool, by never responding to fanotify. A tmpfs cannot be frozen.
func (m realMachine) hangStorage() (release func()) {
	opens := m.interceptOpens()
	return func() { must(opens.Close()) }
}

// slowStorage lets the files in the spool open one after the other, like a single overloaded disk.
func (m realMachine) slowStorage(each time.Duration) (release func()) {
	opens := m.interceptOpens()
	go func() {
		var event unix.FanotifyEventMetadata
		for binary.Read(opens, binary.NativeEndian, &event) == nil {
			time.Sleep(each)
			_ = binary.Write(opens, binary.NativeEndian, unix.FanotifyResponse{Fd: event.Fd, Response: unix.FAN_ALLOW}) // the process may be gone
			unix.Close(int(event.Fd))
		}
	}()
	return func() { must(opens.Close()) }
}

func (m realMachine) interceptOpens() *os.File {
	var spool, parent unix.Stat_t
	must(unix.Stat(m.Dir()+"/spool", &spool))
	must(unix.Stat(m.Dir(), &parent))
	if spool.Dev == parent.Dev {
		fail(brokenTest, "the spool has no file system of its own")
	}

	fd, err := unix.FanotifyInit(unix.FAN_CLASS_CONTENT|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK, unix.O_RDONLY|unix.O_CLOEXEC)
	must(err)
	must(unix.FanotifyMark(fd, unix.FAN_MARK_ADD|unix.FAN_MARK_FILESYSTEM, unix.FAN_OPEN_PERM, unix.AT_FDCWD, m.Dir()+"/spool"))
	return os.NewFile(uintptr(fd), "fanotify")
}

// lockUser takes the lock of a user's namespace (Cyrus: user.c, _namelock_name_from_userid).
func (m realMachine) lockUser(user string) (release func()) {
	var held []*os.File
	must(filepath.WalkDir(m.Dir()+"/run/lock", func(path string, _ fs.DirEntry, err error) error {
		// 3.12 names it after the user's inbox, whose dot becomes a directory (mboxname.c, mboxname_hash).
		if !strings.HasSuffix(path, "*U*"+user+".lock") && !strings.HasSuffix(path, "*U*user/"+user+".lock") {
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

// stallClient makes Cyrus write 20 MB of updates to a session that does not read, while it holds the user's lock.
func (p *realPlatform) stallClient(s *site, user *person) {
	writer, err := s.login(s.frontend("imap"), s.address(user.name))
	must(err)
	defer writer.Close()
	reader, err := s.login(s.frontend("imap"), s.address(user.name))
	must(err)
	p.stalledClients = append(p.stalledClients, reader)

	folder := s.folderOf(user, fmt.Sprint("Stalled", len(p.stalledClients)))
	runAll(writer, "CREATE "+folder)
	must(mailuser.Fill(writer, folder, "stalled", updatedMessages, 200))
	runAll(reader, "SELECT "+folder)
	runAll(writer, "SELECT "+folder, storeLongKeywords())
	_, err = reader.Send("NOOP")
	must(err)
}

// updatedMessages with storeLongKeywords have updates that exceed all socket buffers.
const updatedMessages = 2000

func storeLongKeywords() string {
	var keywords []string
	for i := range 95 { // a mailbox takes 100
		keywords = append(keywords, fmt.Sprintf("k%099d", i))
	}
	return "STORE 1:* +FLAGS.SILENT (" + strings.Join(keywords, " ") + ")"
}
