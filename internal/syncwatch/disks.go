package syncwatch

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"murder/internal/hostcall"
)

// Cyrus syncs a message's content and its index record, but not the link that joins them (sync_support.c, sync_append_copyfile;
// append.c, append_copy). Btrfs logs only the synced file, and a metapartition has another journal, so a power cut loses that link.

// layout is where a server keeps its data.
type layout struct {
	state   hostcall.DiskState
	started time.Time
	dirs    []string // one on each file system
}

type disks struct {
	cyrus
	last atomic.Pointer[layout]
}

// serve reads the configuration only for the regular requests without a flush, on which no mail waits.
func (d *disks) serve(_ context.Context, flush bool) (hostcall.DiskState, error) {
	l := d.last.Load()
	if l == nil || !flush {
		var err error
		if l, err = d.readLayout(); err != nil {
			return hostcall.DiskState{}, err
		}
		d.last.Store(l)
	}

	var all errgroup.Group
	for _, dir := range l.dirs {
		if flush {
			all.Go(func() error { return SyncFileSystem(dir) })
		}
	}
	state := l.state
	state.Uptime = time.Since(l.started)
	return state, all.Wait()
}

func (c cyrus) readLayout() (*layout, error) {
	conf, err := c.config()
	if err != nil {
		return nil, err
	}
	dirs := []string{conf.Option("configdirectory"), conf.Option("sievedir")}
	for name, dir := range conf.Partitions() {
		dirs = append(dirs, dir, conf.Option("metapartition-"+name), conf.Option("archivepartition-"+name))
	}

	hostname, _ := os.Hostname() // only a default for servername
	l := &layout{started: startTime(int(c)), dirs: fileSystems(dirs, readProc(os.Getpid(), "mountinfo"))}
	l.state = hostcall.DiskState{Server: cmp.Or(conf.Option("servername"), hostname), NeedsFlush: len(l.dirs) != 1 || !hasOneJournal(l.dirs[0])}
	return l, nil
}

// fileSystems returns a directory on each file system that has one of dirs, or is mounted below one: proc_pid_mountinfo(5).
// It omits what Cyrus's user cannot open, such as root's snapshots.
func fileSystems(dirs []string, mountinfo string) (found []string) {
	seen := map[uint64]bool{}
	add := func(dir string) {
		var stat unix.Stat_t
		if unix.Access(dir, unix.R_OK) == nil && unix.Stat(dir, &stat) == nil && !seen[uint64(stat.Dev)] {
			seen[uint64(stat.Dev)], found = true, append(found, dir)
		}
	}

	for _, dir := range dirs {
		resolved, err := filepath.EvalSymlinks(dir)
		if dir == "" || err != nil { // Cyrus creates it when needed, and the next regular request finds it
			continue
		}
		add(resolved)
		for line := range strings.Lines(mountinfo) {
			point, _ := strconv.Unquote(`"` + strings.Fields(line)[4] + `"`) // it has octal escapes
			if strings.HasPrefix(point, resolved+"/") {
				add(point)
			}
		}
	}
	return found
}

// hasOneJournal is true for XFS, and for ext4 with a journal. There the fsync of an index commits all earlier links too.
func hasOneJournal(dir string) bool {
	var stat unix.Stat_t
	if unix.Stat(dir, &stat) != nil {
		return false
	}
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(uint64(stat.Dev)), unix.Minor(uint64(stat.Dev))))
	if err != nil {
		return false
	}

	_, notXFS := os.Stat("/sys/fs/xfs/" + filepath.Base(device))
	journal, notExt4 := os.ReadFile("/sys/fs/ext4/" + filepath.Base(device) + "/journal_task")
	return notXFS == nil || notExt4 == nil && !strings.HasPrefix(string(journal), "<none>")
}
