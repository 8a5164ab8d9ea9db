package recent

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

var errNoSpace = errors.New("the disk is nearly full")

// series copies one ring to files. Only one goroutine changes it.
type series struct {
	dir      string
	kind     Kind
	ring     *ring[stored]
	fileSize int64

	loaded bool
	number int64 // of the newest file so far
	open   bool  // the last file ends just before record number saved, and can be continued
	saved  int64
	held   int64 // see hold
	index  Index // of the last file

	mu    sync.Mutex // never held during I/O
	files []file     // oldest first
}

func (s *series) path(f file) string { return filepath.Join(s.dir, f.name()) }

func (s *series) last() *file { return &s.files[len(s.files)-1] }

func (s *series) list() []file {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.files)
}

func (s *series) publish(files []file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = files
}

// load finds the files of earlier processes.
func (s *series) load() error {
	if s.loaded {
		return nil
	}
	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	var files []file
	for _, entry := range entries {
		f, ok := parseFileName(s.kind, entry.Name())
		if !ok {
			continue
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		f.size, s.number = info.Size(), f.number
		files = append(files, f)
	}

	s.loaded = true
	s.publish(files)
	return nil
}

func (s *series) space() (total int64) {
	for _, f := range s.files {
		total += f.space()
	}
	return total
}

// hold lowers a limit, while the disk is tight, to about what the files took when it became so.
func (s *series) hold(limit int64, tight bool) int64 {
	if !tight {
		s.held = 0
		return limit
	}
	if s.held == 0 {
		s.held = s.space() + 3*s.fileSize
	}
	return min(limit, s.held)
}

// prune removes the files that have expired, and the oldest until the rest takes at most limit bytes.
func (s *series) prune(limit int64, expiry time.Time) error {
	excess := s.space() - limit
	due := func(f file) bool { return excess > 0 || f.latest().Before(expiry) }
	if !slices.ContainsFunc(s.files, due) {
		return nil
	}

	var kept []file
	for i, f := range s.files {
		if !due(f) {
			kept = append(kept, f)
			continue
		}
		if err := os.Remove(s.path(f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.publish(append(kept, s.files[i:]...))
			return err
		}
		excess -= f.space()
		s.open = s.open && f.number != s.number
	}
	s.publish(kept)
	return nil
}

func (s *series) removeAll() error {
	if err := s.load(); err != nil {
		return err
	}
	return s.prune(0, time.Time{})
}

// save writes the new records. After an error they are still in the ring, for the next attempt.
func (s *series) save(limit int64, now, expiry time.Time) error {
	if limit < 2*s.fileSize {
		if err := s.removeAll(); err != nil {
			return err
		}
		return errNoSpace
	}

	limit -= s.fileSize // for the open file to grow
	if err := s.prune(limit, expiry); err != nil {
		return err
	}
	for end := s.ring.count(); s.saved < end; {
		if err := s.saveSome(end); err != nil {
			return err
		}
		if err := s.prune(limit, time.Time{}); err != nil { // not by age, or an expired record would never get a file
			return err
		}
	}

	if s.open && s.last().covers(now) {
		return nil
	}
	return s.begin(now) // an empty file shows that nothing was delivered
}

// saveSome appends the records before number end that fit into the open file, or else begins the next file.
func (s *series) saveSome(end int64) error {
	var batch []byte
	var at time.Time
	encode := func(record *stored) { batch, at = appendRecord(batch, record), record.at }
	reserved := len(s.index.end(s.fileSize))

	n := s.saved
	for ; n < end; n++ {
		before := len(batch)
		if kept := s.ring.read(n, encode); !kept { // the disk has fallen behind, so the file gets no seal
			s.open, s.saved = false, s.ring.first()
			return nil
		}
		fits := s.open && s.last().covers(at) && s.last().size+int64(len(batch)+reserved) <= s.fileSize
		if !fits {
			batch = batch[:before]
			break
		}
	}
	if n == s.saved {
		return s.begin(at)
	}

	s.index.addRecords(parseFile(batch))
	if err := s.extend(batch); err != nil {
		return err
	}
	s.saved = n
	return nil
}

func (s *series) begin(start time.Time) error {
	// Round drops the monotonic clock, which the records in the file will not have either.
	next := file{kind: s.kind, number: s.number + 1, start: start.Round(0), own: true, first: s.saved}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(s.path(next), nil, 0o600); err != nil {
		return err
	}

	err := s.finish()
	s.number, s.open, s.index = next.number, true, Index{}
	s.publish(append(s.files, next))
	return err
}

func (s *series) finish() error {
	if !s.open {
		return nil
	}
	s.open = false
	return s.extend(s.index.end(s.last().size))
}

// extend writes at the known end of the last file, so a retry overwrites a partial write.
func (s *series) extend(data []byte) error {
	f, err := os.OpenFile(s.path(*s.last()), os.O_WRONLY, 0)
	if err != nil {
		s.open = s.open && !errors.Is(err, fs.ErrNotExist) // an operator may remove the files
		return err
	}
	_, err = f.WriteAt(data, s.last().size)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.last().size += int64(len(data))
	return nil
}
