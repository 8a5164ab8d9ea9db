//go:build linux

package feeder

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testLog is a sync log, with the lines that the feeder has read.
type testLog struct {
	*testing.T
	*syncLog
	dir   string
	taken []string
}

func (l *testLog) take(line string) { l.taken = append(l.taken, line) }

func (l *testLog) write(name, text string) {
	f, err := os.OpenFile(filepath.Join(l.dir, name), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	check(l.T, err)
	_, err = f.WriteString(text)
	check(l.T, errors.Join(err, f.Close()))
}

// stored returns what Cyrus's own sync_client would replicate.
func (l *testLog) stored() (lines []string) {
	for _, name := range []string{"log-run", "log"} {
		text, _ := os.ReadFile(filepath.Join(l.dir, name))
		lines = append(lines, strings.Fields(string(text))...)
	}
	return lines
}

func newTestLog(t *testing.T, stopClient func(*testLog)) *testLog {
	l := &testLog{T: t, dir: t.TempDir()}
	l.write("log-run", "a\nb\n")
	l.write("log", "c\nd\n")

	var err error
	l.syncLog, err = takeLog(l.dir, func() error { stopClient(l); return nil }, l.take)
	check(t, err)
	t.Cleanup(l.close)
	return l
}

func TestCrashDuringCompactionLosesNoEntry(t *testing.T) {
	l := newTestLog(t, func(*testLog) {})
	for i, step := range l.compaction([]string{"a", "d"}) {
		check(t, step())
		if got := l.stored(); !slices.Contains(got, "a") || !slices.Contains(got, "d") {
			t.Errorf("after step %d: %q", i, got)
		}
	}
	if got := l.stored(); !slices.Equal(got, []string{"a", "d"}) {
		t.Errorf("at the end: %q", got)
	}
}

func TestLinesAreReadOnceAndWhole(t *testing.T) {
	l := newTestLog(t, func(*testLog) {})
	for _, piece := range []string{"e", "f\ng", "\ncut"} {
		l.write("log", piece)
		check(t, l.log.readLines(l.take))
	}
	check(t, l.compact(l.take, func() []string { return []string{"g"} }))
	l.write("log", "h\n")
	check(t, l.log.readLines(l.take))

	if want := []string{"a", "b", "c", "d", "ef", "g", "cut", "h"}; !slices.Equal(l.taken, want) {
		t.Errorf("got %q", l.taken)
	}
}

func TestClientFinishesItsFileDuringTakeover(t *testing.T) {
	stops := 0
	l := newTestLog(t, func(l *testLog) {
		if stops++; stops == 1 {
			check(t, os.Rename(l.dir+"/log", l.dir+"/log-run"))
			l.write("log", "e\n")
		}
	})
	if !slices.Equal(l.taken, []string{"c", "d", "e"}) {
		t.Errorf("got %q", l.taken)
	}

	// Unlike Cyrus's kind of lock, this one conflicts within a process.
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	other, err := os.OpenFile(l.dir+"/log-run", os.O_RDWR, 0)
	check(t, err)
	defer other.Close()
	if err := unix.FcntlFlock(other.Fd(), unix.F_OFD_SETLK, &lock); err == nil {
		t.Error("the present log-run is not locked")
	}
}

func TestRemovedFilesGetTheirEntriesBack(t *testing.T) {
	for _, name := range []string{"log", "log-run"} {
		l := newTestLog(t, func(*testLog) {})
		check(t, os.Remove(filepath.Join(l.dir, name)))
		check(t, l.release(l.take, func() []string { return []string{"a", "d"} }))
		if got := l.stored(); !slices.Contains(got, "a") || !slices.Contains(got, "d") {
			t.Errorf("without %s: %q", name, got)
		}
	}
}
