package syncwatch

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"murder/internal/hostcall"
)

type limits struct {
	cyrus
	reading sync.Mutex // a hung file system then blocks only one thread
}

func (l *limits) serve(context.Context, struct{}) (hostcall.HostLimits, error) {
	if !l.reading.TryLock() {
		return hostcall.HostLimits{}, errors.New("the previous reading of the file systems has not finished")
	}
	defer l.reading.Unlock()

	conf, err := l.config()
	if err != nil {
		return hostcall.HostLimits{}, err
	}
	hostname, _ := os.Hostname() // only a default for servername
	dirs := measure(conf.Directories(), readProc(os.Getpid(), "mountinfo"))
	markForNewUsers(dirs, conf.Option("defaultpartition"))
	return hostcall.HostLimits{Server: cmp.Or(conf.Option("servername"), hostname), Directories: dirs, MaxChild: conf.MaxChildren()}, nil
}

// measure takes the directories by option. It omits those that Cyrus has not created yet.
func measure(dirs map[string]string, mountinfo string) (list []hostcall.Directory) {
	for _, option := range slices.Sorted(maps.Keys(dirs)) {
		top, _ := filepath.EvalSymlinks(dirs[option]) // fileSystems finds nothing after an error
		for _, path := range fileSystems([]string{dirs[option]}, mountinfo) {
			var stat unix.Stat_t
			var fs unix.Statfs_t
			if unix.Stat(path, &stat) != nil || unix.Statfs(path, &fs) != nil {
				continue
			}

			block := uint64(fs.Bsize)
			list = append(list, hostcall.Directory{Option: option + strings.TrimPrefix(path, top), Path: path, Device: uint64(stat.Dev),
				Bytes:  hostcall.Usage{Used: (fs.Blocks - fs.Bfree) * block, Free: uint64(fs.Bavail) * block},
				Inodes: hostcall.Usage{Used: fs.Files - min(uint64(fs.Ffree), fs.Files), Free: min(uint64(fs.Ffree), fs.Files)}})
		}
	}
	return list
}

// markForNewUsers follows Cyrus, which takes defaultpartition, or else by default the one with the most free space
// (mboxlist.c, mboxlist_create_partition; partition_select_mode).
func markForNewUsers(dirs []hostcall.Directory, partition string) {
	var emptiest string
	var most uint64
	for _, d := range dirs {
		if name, ok := strings.CutPrefix(d.Option, "partition-"); ok && d.Bytes.Free >= most {
			emptiest, most = name, d.Bytes.Free
		}
	}

	chosen, _, _ := strings.Cut(cmp.Or(strings.ToLower(partition), emptiest), "/")
	for i, d := range dirs {
		option, _, _ := strings.Cut(d.Option, "/")
		_, name, ofPartition := strings.Cut(option, "partition-")
		dirs[i].NewUsers = !ofPartition || name == chosen
	}
}
