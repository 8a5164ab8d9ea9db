package handover

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	probeFile     = "flush-probe"
	probeInterval = time.Second
	window        = 9 // samples
	// A flush yields one sample for each interval that it takes, but too few to move the median by itself.
	maxWeight = window / 2
	// hungFlush is the age from which an unfinished flush counts as the latency.
	hungFlush = 5 * time.Second
)

// diskProbe times flushes of a file of its own. The log's writes would not do: an idle cluster has none, and their size differs
// between the leader and its followers.
type diskProbe struct {
	mu      sync.Mutex
	samples []time.Duration
	begun   time.Time // of the flush in progress
}

func (d *diskProbe) run(ctx context.Context, path string, log *slog.Logger) {
	wasSlow := false
	for tick := time.Tick(probeInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		if err := d.measure(path); err != nil { // a full or failing disk has its own reports
			log.Debug("cannot measure the disk's latency", "err", err)
		}

		latency := d.latency(time.Now())
		slow := latency >= slowFlush
		switch {
		case slow && !wasSlow:
			log.Warn("the disk of the Raft log is slow", "dur", latency)
		case wasSlow && !slow:
			log.Info("the disk of the Raft log is no longer slow", "dur", latency)
		}
		wasSlow = slow
	}
}

func (d *diskProbe) measure(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()

	d.begin(time.Now())
	defer func() { d.end(time.Now()) }()
	if _, err := f.WriteString(time.Now().UTC().Format(time.RFC3339)); err != nil {
		return err
	}
	return flush(f)
}

func (d *diskProbe) begin(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.begun = now
}

func (d *diskProbe) end(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()

	took := now.Sub(d.begun)
	for range min(1+int(took/probeInterval), maxWeight) {
		d.samples = append(d.samples, took)
	}
	d.samples, d.begun = d.samples[max(0, len(d.samples)-window):], time.Time{}
}

// latency returns the median of the window. Missing samples count as 0, so that is the result until half of it is filled.
func (d *diskProbe) latency(now time.Time) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if age := now.Sub(d.begun); !d.begun.IsZero() && age >= hungFlush {
		return age
	}

	var sorted [window]time.Duration
	copy(sorted[:], d.samples)
	slices.Sort(sorted[:])
	return sorted[window/2]
}
