package recent

import (
	"cmp"
	"context"
	"io"
	"math"
	"os"
	"slices"
	"time"
)

// Period includes both ends. An end that is zero is open.
type Period struct{ Since, Until time.Time }

func (p Period) overlaps(from, to time.Time) bool {
	return !to.Before(p.Since) && (p.Until.IsZero() || !from.After(p.Until))
}

// Query limits what a scan has to read.
type Query struct {
	Period
	// Wanted, if set, lets a scan skip a file by returning false. It may be called after the scan has ended.
	Wanted func(*Index) bool
}

// Coverage says what a scan could see.
type Coverage struct {
	Since    time.Time // how far back it could go; zero for the start of a Log without files
	TimedOut bool      // there are older records than Since
	Gaps     []Period  // records of these times may be lost
	Rest     Position  // after a timeout, for Resume
}

// Position is where a scan has stopped. A time alone would skip or repeat records, because the files' periods overlap.
type Position struct {
	File     int64     `json:"file"` // the number of the next one to read
	FromRing int64     `json:"from_ring"`
	Reached  time.Time `json:"reached"`
}

// Scan calls each for the records of a period, newest first, until it returns false. It reads the files only until ctx ends,
// even if the disk hangs. Use Clone to keep a record.
func (l *Log) Scan(ctx context.Context, kind Kind, q Query, each func(*Delivery) bool) Coverage {
	s := scan{period: q.Period, wanted: q.Wanted, each: each}
	s.readRing(l.ringOf(kind))
	s.Since = horizon(l.ringOf(kind))

	if d := l.disk.Load(); d != nil {
		s.Since = cmp.Or(s.Since, d.started)
		s.readFiles(ctx, d, &d.series[kind], math.MaxInt64)
	}
	return s.Coverage
}

// Resume continues a scan that has timed out.
func (l *Log) Resume(ctx context.Context, kind Kind, q Query, from Position, each func(*Delivery) bool) Coverage {
	s := scan{Coverage: Coverage{Since: from.Reached}, period: q.Period, wanted: q.Wanted, each: each, fromRing: from.FromRing}
	if d := l.disk.Load(); d != nil {
		s.readFiles(ctx, d, &d.series[kind], from.File)
	}
	return s.Coverage
}

type scan struct {
	Coverage
	period Period
	wanted func(*Index) bool
	each   func(*Delivery) bool

	record   Delivery
	fromRing int64 // the lowest number that was read there
	done     bool
}

func (s *scan) offer() {
	if s.period.overlaps(s.record.At, s.record.At) {
		s.done = !s.each(&s.record)
	}
}

// readRing holds the lock only to copy one record at a time, so that deliveries do not wait for it.
func (s *scan) readRing(r *ring[stored]) {
	unpack := func(record *stored) { s.record = record.unpack() }
	for s.fromRing = r.count(); !s.done; s.fromRing-- {
		if kept := r.read(s.fromRing-1, unpack); !kept {
			return
		}
		s.offer()
	}
}

func (s *scan) readFiles(ctx context.Context, d *disk, series *series, newest int64) {
	keep, _ := d.Limits()
	files := series.list()
	if keep == 0 || len(files) == 0 {
		return
	}

	reached, expiry := s.Since, time.Now().Add(-keep)
	s.Since = earlier(s.Since, later(files[0].start, expiry))
	s.period.Since = later(s.period.Since, expiry)

	for _, f := range slices.Backward(files) {
		if inRing := f.own && f.first >= s.fromRing; inRing || f.number > newest || s.done {
			continue
		}
		if s.period.overlaps(f.earliest(), later(f.latest(), reached)) {
			err := d.read(ctx, series.path(f), f.size, s.wanted, func(c contents) { s.readFile(f, &c, reached) })
			if err != nil {
				s.Since, s.TimedOut, s.Rest = reached, true, Position{f.number, s.fromRing, reached}
				return
			}
		}
		reached = f.start
	}
}

// readFile offers the records that were not in the ring. next is when the records after this file begin.
func (s *scan) readFile(f file, c *contents, next time.Time) {
	count, continued := len(c.payloads), c.sealed
	if f.own && f.first+int64(count) >= s.fromRing {
		count, continued = int(s.fromRing-f.first), true
	}

	last := f.start
	if count > 0 {
		last = c.timeOf(count - 1)
	}
	if !continued && s.period.overlaps(last, next) {
		s.Gaps = append(s.Gaps, Period{last, later(last, next)})
	}

	for i := count - 1; i >= 0 && !s.done; i-- {
		c.decode(i, &s.record)
		s.offer()
	}
}

// read passes a file's contents to use, without the records if its index is not wanted. It fails only if ctx ends first.
func (d *disk) read(ctx context.Context, path string, size int64, wanted func(*Index) bool, use func(contents)) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case d.reader <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}

	result := make(chan []byte)
	go func() {
		data := []byte(seal) // a file with an index has no gap
		if x := readIndex(path, size); x == nil || wanted == nil || wanted(x) {
			data = readUpTo(path, 0, min(size, maxFile))
		}
		select {
		case result <- data:
		case <-ctx.Done():
			<-d.reader
		}
	}()

	select {
	case data := <-result:
		defer func() { <-d.reader }()
		use(parseFile(data))
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// readUpTo returns what it can read. After an error that lacks the seal, so the scan reports a gap.
func readUpTo(path string, offset, size int64) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()

	_, _ = f.Seek(offset, io.SeekStart) // a regular file allows it
	data := make([]byte, size)
	n, _ := io.ReadFull(f, data)
	return data[:n]
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
