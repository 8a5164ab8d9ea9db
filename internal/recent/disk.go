package recent

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"
)

const (
	saveInterval = time.Second
	// Refusals get one part in refusalShare of the space, so that spam cannot push out the deliveries.
	refusalShare = 8
)

// Storage says where and how long deliveries and refusals are kept on disk.
type Storage struct {
	Dir string
	// Limits may change at any time. If keep is 0, the files are removed.
	Limits func() (keep time.Duration, maxSize int64)
	// Spare returns how many more bytes the file system can spare. At 0, new records replace old ones. Below, files are removed.
	Spare func() int64
	Log   *slog.Logger
}

// disk reads the rings in the background, so no delivery waits for it.
type disk struct {
	Storage
	started time.Time
	series  [2]series // by Kind
	off     bool
	failure atomic.Pointer[string]

	reader chan struct{} // held for one file at a time, which limits all searches together to one CPU
	stop   context.CancelFunc
	done   chan struct{}
}

func newDisk(l *Log, storage Storage) *disk {
	d := &disk{Storage: storage, started: time.Now(), reader: make(chan struct{}, 1), done: make(chan struct{})}
	for _, kind := range kinds {
		d.series[kind] = series{dir: storage.Dir, kind: kind, ring: l.ringOf(kind), fileSize: maxFile}
	}
	return d
}

// Persist saves the deliveries and refusals until Close, and makes those of earlier processes searchable.
func (l *Log) Persist(storage Storage) {
	d := newDisk(l, storage)
	ctx, stop := context.WithCancel(context.Background())
	d.stop = stop
	l.disk.Store(d)
	go d.run(ctx)
}

// Close saves the last records.
func (l *Log) Close(ctx context.Context) error {
	d := l.disk.Load()
	if d == nil {
		return nil
	}

	d.stop()
	select {
	case <-d.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Unsaved returns why new records do not reach the disk, or "".
func (l *Log) Unsaved() string {
	if d := l.disk.Load(); d != nil {
		if why := d.failure.Load(); why != nil {
			return *why
		}
	}
	return ""
}

// RemoveFiles removes what Persist has saved in a directory, and nothing else.
func RemoveFiles(dir string) error { return newDisk(new(Log), Storage{Dir: dir}).removeAll() }

func (d *disk) removeAll() error {
	return cmp.Or(d.series[Deliveries].removeAll(), d.series[Refusals].removeAll())
}

func (d *disk) run(ctx context.Context) {
	defer close(d.done)
	tick := time.NewTicker(saveInterval)
	defer tick.Stop()

	for {
		d.report(d.save())
		select {
		case <-tick.C:
		case <-ctx.Done():
			d.report(d.finish())
			return
		}
	}
}

func (d *disk) save() error {
	keep, maxSize := d.Limits()
	deliveries, refusals := &d.series[Deliveries], &d.series[Refusals]
	if d.off { // what was recorded meanwhile stays off the disk
		deliveries.saved, refusals.saved = deliveries.ring.count(), refusals.ring.count()
		deliveries.open, refusals.open = false, false
	}
	d.off = keep == 0
	if d.off {
		return d.removeAll()
	}

	if err := cmp.Or(deliveries.load(), refusals.load()); err != nil {
		return err
	}
	used := deliveries.space() + refusals.space()
	spare := d.Spare()
	limit := maxSize
	if spare != 0 {
		limit = used + min(maxSize-used, spare)
	}

	now := time.Now()
	save := func(s *series, share int64) error { return s.save(s.hold(share, spare == 0), now, now.Add(-keep)) }
	return cmp.Or(save(deliveries, limit-limit/refusalShare), save(refusals, limit/refusalShare))
}

func (d *disk) finish() error {
	if err := d.save(); err != nil {
		return err
	}
	return cmp.Or(d.series[Deliveries].finish(), d.series[Refusals].finish())
}

// report logs the start and the end of a failure.
func (d *disk) report(err error) {
	var why *string
	if err != nil {
		why = new(err.Error())
	}

	switch before := d.failure.Swap(why); {
	case why != nil && before == nil:
		d.Log.Warn("cannot update the trace files; mail is not affected", "dir", d.Dir, "err", err,
			"hint", "check the free space and the owner of the directory")
	case why == nil && before != nil:
		d.Log.Info("the trace files are up to date again", "dir", d.Dir)
	}
}
