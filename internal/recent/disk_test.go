package recent

import (
	"context"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// frontend saves when a test says so. It numbers its records in their Size.
type frontend struct {
	*Log
	t              testing.TB
	dir            string
	keep           time.Duration
	maxSize, spare int64
	added          int64
}

func newFrontend(t testing.TB) *frontend {
	f := &frontend{t: t, dir: filepath.Join(t.TempDir(), "trace"), keep: 7 * 24 * time.Hour, maxSize: 1 << 30, spare: math.MaxInt64}
	f.start(maxFile)
	return f
}

func (f *frontend) storage() Storage {
	return Storage{Dir: f.dir, Log: slog.New(slog.DiscardHandler), Spare: func() int64 { return f.spare },
		Limits: func() (time.Duration, int64) { return f.keep, f.maxSize }}
}

// start begins a new process. Without stop, the old one has crashed.
func (f *frontend) start(fileSize int64) {
	f.Log = new(Log)
	d := newDisk(f.Log, f.storage())
	d.series[Deliveries].fileSize, d.series[Refusals].fileSize = fileSize, fileSize
	f.disk.Store(d)
	f.save()
}

func (f *frontend) stop() { f.must(f.disk.Load().finish()) }
func (f *frontend) save() { f.disk.Load().report(f.disk.Load().save()) }

func (f *frontend) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

const smallRing = 100

func (f *frontend) add(kind Kind, n int) {
	for range n {
		f.added++
		f.ringOf(kind).put(0, smallRing, func(s *stored) { s.pack(&Delivery{At: time.Now(), Size: f.added, User: "jane"}) })
	}
}

// want checks the number of deliveries and gaps, and that each record comes once and in order.
func (f *frontend) want(period Period, records, gaps int) Coverage {
	f.t.Helper()
	count, previous := 0, int64(math.MaxInt64)
	c := f.Scan(f.t.Context(), Deliveries, Query{Period: period}, func(d *Delivery) bool {
		if d.Size >= previous {
			f.t.Fatalf("record %d follows %d", d.Size, previous)
		}
		count, previous = count+1, d.Size
		return true
	})
	if count != records || len(c.Gaps) != gaps || c.TimedOut {
		f.t.Fatalf("got %d records and %+v, want %d and %d gaps", count, c, records, gaps)
	}
	return c
}

func (f *frontend) files(pattern string) (paths []string, size int64) {
	paths, _ = filepath.Glob(filepath.Join(f.dir, pattern))
	for _, path := range paths {
		info, err := os.Stat(path)
		f.must(err)
		size += info.Size()
		if info.Mode().Perm() != 0o600 {
			f.t.Errorf("%s has the mode %v", path, info.Mode())
		}
	}
	return paths, size
}

func TestRecordsSurviveRestartsAndCrashes(t *testing.T) {
	f := newFrontend(t)
	for i := range 12 {
		if i%4 == 0 {
			f.stop()
			f.start(diskBlock)
		}
		f.save()
		f.add(Deliveries, 60)
		f.want(Period{}, int(f.added), 0)
	}

	f.start(diskBlock)
	f.want(Period{}, 660, 1)
	f.want(Period{Since: time.Now().Add(time.Second)}, 0, 0)

	paths, _ := f.files("deliveries-*")
	f.must(os.Truncate(paths[1], 100)) // one of its 70 records is left
	f.want(Period{}, 660-69, 2)
	if got := f.Deliveries(t.Context(), "jane", time.Minute); len(got) != Limit {
		t.Errorf("jane has %d deliveries", len(got))
	}
}

func TestRecordsExpireAfterAWeek(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFrontend(t)
		for range 10 {
			f.add(Deliveries, 1)
			f.save()
			time.Sleep(24 * time.Hour)
		}
		f.stop()
		time.Sleep(time.Minute)
		f.start(maxFile)

		if c := f.want(Period{}, 6, 0); time.Since(c.Since) != f.keep {
			t.Errorf("complete since %v", c.Since)
		}
		f.want(Period{time.Now().Add(-80 * time.Hour), time.Now().Add(-40 * time.Hour)}, 2, 0)

		f.add(Deliveries, 1) // it expires before it is saved
		time.Sleep(f.keep + 2*fileSpan)
		f.save()
		f.save()
		if paths, size := f.files("*"); size > 0 {
			t.Errorf("left: %s", paths)
		}
	})
}

func TestFilesStayWithinTheirSpace(t *testing.T) {
	f := newFrontend(t)
	f.stop()
	f.maxSize = 16 * diskBlock
	f.start(diskBlock)
	flood := func(kind Kind) (size int64) {
		for range 20 {
			f.add(kind, smallRing)
			f.save()
			if _, size = f.files("*"); size > f.maxSize || f.Unsaved() != "" {
				t.Fatalf("%d bytes; %s", size, f.Unsaved())
			}
		}
		return size
	}

	f.add(Deliveries, 5)
	flood(Refusals)
	f.stop()
	f.start(diskBlock)
	f.want(Period{}, 5, 0)
	size := flood(Deliveries)

	f.spare, f.maxSize = 0, 4*f.maxSize
	held := flood(Deliveries)
	if held < size || held > size+3*diskBlock {
		t.Errorf("on a tight disk, %d bytes have become %d", size, held)
	}
	size = held

	f.spare = -5 * diskBlock
	f.save()
	if _, left := f.files("*"); left == 0 || left > size+f.spare {
		t.Errorf("%d of %d bytes are left", left, size)
	}

	f.spare = -f.maxSize
	f.add(Deliveries, 1)
	f.save()
	f.want(Period{}, smallRing, 0)
	if paths, _ := f.files("*"); len(paths) > 0 || !strings.Contains(f.Unsaved(), "nearly full") {
		t.Errorf("left: %s; %s", paths, f.Unsaved())
	}

	f.spare = f.maxSize
	f.stop()
	f.start(diskBlock)
	f.want(Period{}, 1, 0)
}

func TestFailedWritesAreRetried(t *testing.T) {
	f := newFrontend(t)
	f.must(os.Rename(f.dir, f.dir+".away"))
	f.must(os.WriteFile(f.dir, nil, 0o600))
	f.add(Deliveries, 5)
	f.save()
	if f.Unsaved() == "" {
		t.Error("the failure is not reported")
	}

	f.must(os.Remove(f.dir))
	f.must(os.Rename(f.dir+".away", f.dir))
	f.stop()
	f.start(maxFile)
	f.want(Period{}, 5, 0)

	f.must(os.RemoveAll(f.dir))
	f.add(Deliveries, 3)
	f.save()
	f.save()
	f.start(maxFile)
	f.want(Period{}, 3, 1)
}

func TestStalledWriterDelaysNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFrontend(t)
		f.stop()
		storage, proceed := f.storage(), make(chan struct{})
		storage.Spare = func() int64 { <-proceed; return f.spare }
		f.Persist(storage)
		f.add(Deliveries, 5)
		proceed <- struct{}{}
		time.Sleep(2 * saveInterval)

		f.add(Deliveries, 2*smallRing)
		f.want(Period{}, 5+smallRing, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if f.Close(ctx) == nil {
			t.Error("the writer was not stalled")
		}

		close(proceed)
		f.must(f.Close(t.Context()))
		f.start(maxFile)
		f.want(Period{}, 5+smallRing, 1)
	})
}

func TestScanEndsWhileAReadHangs(t *testing.T) {
	f := newFrontend(t)
	f.stop()
	restarted := time.Now()
	f.start(maxFile)
	f.add(Deliveries, 3)
	f.stop()
	f.start(maxFile)

	paths, _ := f.files("deliveries-*")
	f.must(os.Remove(paths[0]))
	f.must(syscall.Mkfifo(paths[0], 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	count, result := 0, make(chan Coverage)
	go func() { result <- f.Scan(ctx, Deliveries, Query{}, func(*Delivery) bool { count++; return true }) }()

	pipe, err := os.OpenFile(paths[0], os.O_WRONLY, 0) // returns when the scan has opened it
	f.must(err)
	cancel()
	if c := <-result; count != 3 || !c.TimedOut || c.Since.Before(restarted) || c.Since.After(f.disk.Load().started) {
		t.Errorf("got %d records and %+v", count, c)
	}

	pipe.Close()
	f.must(os.Remove(paths[0]))
	f.want(Period{}, 3, 1)
}

func TestResumedScanHasEachRecordOnce(t *testing.T) {
	f := newFrontend(t)
	for range 2 {
		f.stop()
		f.start(diskBlock)
		for range 3 {
			f.add(Deliveries, smallRing)
			f.save()
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	next, rounds := f.added, 0
	each := func(d *Delivery) bool {
		if d.Size != next {
			t.Fatalf("got record %d, want %d", d.Size, next)
		}
		next--
		cancel() // so each round reads one file
		return true
	}

	c := f.Scan(ctx, Deliveries, Query{}, each)
	for ; c.TimedOut && len(c.Gaps) == 0; rounds++ {
		f.add(Deliveries, 7)
		f.save()
		ctx, cancel = context.WithCancel(t.Context())
		c = f.Resume(ctx, Deliveries, Query{}, c.Rest, each)
		cancel()
	}
	if next != 0 || rounds < 5 || len(c.Gaps) > 0 || !c.Since.Equal(f.want(Period{}, int(f.added), 0).Since) {
		t.Errorf("%d records are left after %d rounds: %+v", next, rounds, c)
	}
}

func TestTurningOffRemovesOnlyTheRecords(t *testing.T) {
	f := newFrontend(t)
	f.add(Deliveries, 5)
	f.stop()
	f.must(os.WriteFile(filepath.Join(f.dir, "deliveries-notes"), nil, 0o600))

	f.keep = 0
	f.start(maxFile)
	f.add(Deliveries, 2)
	f.save()
	f.want(Period{}, 2, 0)
	if paths, size := f.files("*"); len(paths) != 1 || size > 0 {
		t.Errorf("left: %s", paths)
	}

	f.keep = time.Hour
	f.stop()
	f.start(maxFile)
	f.want(Period{}, 0, 0)
}

// What does it cost to save a typical record, and to search it?
func BenchmarkFiles(b *testing.B) {
	const records = 400_000
	f := newFrontend(b)
	began := time.Now()
	for n := range records {
		f.AddDelivery("anna.adler", Delivery{At: time.Now(), Code: 250, Text: "2.1.5 Success", Backend: "be1.example.org",
			Session: "cyrus-1798693456-513-1-7333794353781499080", From: "newsletter@partner.example", To: "anna.adler@example.org",
			MessageID: "20261123100000.4F2A1C0E7B@mail.partner.example", QueueIDs: "4F2A1C0E7B 53BA5C4863"})
		if n%1000 == 0 {
			f.save()
		}
	}
	f.stop()
	saving := time.Since(began)
	f.start(maxFile)

	for b.Loop() {
		f.Deliveries(b.Context(), "jane", time.Minute)
	}
	_, size := f.files("*")
	b.ReportMetric(float64(size)/records, "bytes/record")
	b.ReportMetric(float64(saving)/records, "ns/saved")
	b.ReportMetric(float64(b.Elapsed())/records/float64(b.N), "ns/searched")
}
