package feeder

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Cyrus appends to the file log, under a lock. Its own sync_client renames that to log-run, unless that exists, and then takes its
// lock (sync_log.c, sync_log_base and sync_log_reader_begin). The feeder keeps log-run locked, so that process waits, and
// continues with both files when the feeder ends in any way. Every unconfirmed entry is always in one of them.

const (
	// minCompact is the size from which confirmed entries are removed under load. After a crash they would be repeated.
	minCompact = 16 << 10
	// maxLine is above Cyrus's limit (sync_log.c, BUFSIZE).
	maxLine = 8 << 10
	// takeAttempts stays below the five exits after which Cyrus's master disables a daemon (master.c, reap_child).
	takeAttempts = 3
)

var errReplaced = errors.New("another process has removed or replaced the sync log")

// logFile is open for appending.
type logFile struct {
	*os.File
	opened os.FileInfo
	read   int64  // the offset
	rest   []byte // of a line that has not ended
}

func openLog(path string) (*logFile, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}

	info, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, err
	}
	return &logFile{File: f, opened: info}, nil
}

// lock uses the kind of lock that Cyrus does (lock_fcntl.c).
func (f *logFile) lock(kind int16) error {
	for {
		err := syscall.FcntlFlock(f.Fd(), syscall.F_SETLKW, &syscall.Flock_t{Type: kind})
		if !errors.Is(err, syscall.EINTR) {
			return os.NewSyscallError("locking "+f.Name(), err)
		}
	}
}

// size fails unless the file still has its name, and all that was read of it.
func (f *logFile) size() (int64, error) {
	info, err := os.Stat(f.Name())
	if err != nil || !os.SameFile(info, f.opened) || info.Size() < f.read {
		return 0, errors.Join(errReplaced, err)
	}
	return info.Size(), nil
}

// readLines passes on each line that has ended since the last call.
func (f *logFile) readLines(take func(string)) error {
	size, err := f.size()
	for err == nil && f.read < size {
		data := make([]byte, min(size-f.read, 1<<20))
		_, err = f.ReadAt(data, f.read)
		if err != nil {
			break
		}

		f.read, data, f.rest = f.read+int64(len(data)), append(f.rest, data...), nil
		for line := range bytes.Lines(data) {
			if text, ended := bytes.CutSuffix(line, []byte("\n")); ended || len(line) > maxLine {
				take(string(text))
			} else {
				f.rest = line
			}
		}
	}
	return err
}

// readAll is for a locked file, in which an unfinished line will stay so.
func (f *logFile) readAll(take func(string)) error {
	err := f.readLines(take)
	if err == nil && len(f.rest) > 0 {
		take(string(f.rest))
		f.rest = nil
	}
	return err
}

// save begins with an empty line, which Cyrus ignores, in case the file ends with an unfinished one.
func (f *logFile) save(lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	if _, err := io.WriteString(f, "\n"+strings.Join(lines, "\n")+"\n"); err != nil {
		return err
	}
	return f.Sync()
}

// syncLog is the sync log of the default channel, while the feeder owns it.
type syncLog struct {
	log, run *logFile
	kept     int64 // the size of log-run
}

// takeLog passes on all entries so far. stopClient must return when Cyrus's own sync_client has exited: that can be past the lock.
func takeLog(dir string, stopClient func() error, take func(string)) (l *syncLog, err error) {
	l = &syncLog{}
	for range takeAttempts {
		l.run, err = lockRun(filepath.Join(dir, "log-run"), stopClient)
		if !errors.Is(err, errReplaced) {
			break
		}
	}
	if err != nil {
		return nil, err
	}

	l.log, err = openLog(filepath.Join(dir, "log"))
	if err == nil {
		err = errors.Join(l.run.readAll(take), l.log.readLines(take), syncDir(dir))
	}
	if err != nil {
		l.close()
		return nil, err
	}
	l.kept = l.run.read
	l.run.read = 0
	return l, nil
}

func lockRun(path string, stopClient func() error) (*logFile, error) {
	run, err := openLog(path)
	if err != nil {
		return nil, err
	}

	err = run.lock(syscall.F_WRLCK)
	if err == nil {
		err = stopClient()
	}
	if err == nil {
		_, err = run.size()
	}
	if err != nil {
		run.Close()
		return nil, err
	}
	return run, nil
}

// syncDir makes the name of a new file durable, before that has the only copy of an entry.
func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}

// wantsCompaction keeps the cost of that in proportion to the new entries.
func (l *syncLog) wantsCompaction(idle bool) bool {
	return l.log.read > max(minCompact, l.kept) || idle && l.log.read+l.kept > 0
}

// compact passes on the latest entries, and then leaves only the unconfirmed ones, in log-run. Cyrus's writers wait meanwhile,
// with their mailboxes locked, so it must not wait for a lane.
func (l *syncLog) compact(take func(string), unconfirmed func() []string) (err error) {
	if err := l.log.lock(syscall.F_WRLCK); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.log.lock(syscall.F_UNLCK)) }()

	if err := l.log.readAll(take); err != nil {
		return err
	}
	for _, step := range l.compaction(unconfirmed()) {
		if err := step(); err != nil {
			return fmt.Errorf("compacting the sync log: %w", err)
		}
	}

	l.log.read = 0
	l.kept, err = l.run.size()
	return err
}

// compaction returns steps after each of which the lines are in one of the files.
func (l *syncLog) compaction(lines []string) []func() error {
	return []func() error{
		func() error { _, err := l.run.size(); return err },
		func() error { return l.log.save(lines) },
		func() error { return l.run.Truncate(0) },
		func() error { return l.run.save(lines) },
		func() error { return l.log.Truncate(0) },
	}
}

// release gives the log back to Cyrus's sync_client. If the files are no longer the same, it logs the unconfirmed entries again.
func (l *syncLog) release(take func(string), unconfirmed func() []string) error {
	defer l.close()
	if err := l.compact(take, unconfirmed); !errors.Is(err, errReplaced) {
		return err
	}

	for {
		l.log.Close()
		current, err := openLog(l.log.Name())
		if err != nil {
			return err
		}

		l.log = current
		if err := current.lock(syscall.F_WRLCK); err != nil {
			return err
		}
		if _, err := current.size(); err == nil { // otherwise sync_client has just renamed it
			return current.save(unconfirmed())
		}
	}
}

func (l *syncLog) close() {
	if l.log != nil {
		l.log.Close()
	}
	l.run.Close()
}
