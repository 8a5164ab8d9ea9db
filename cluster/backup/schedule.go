package backup

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/atomicfile"
	"murder/internal/config"
)

const (
	backupPrefix = "murder-"
	backupSuffix = ".snapshot"
	backupStamp  = "20060102T150405Z" // sorts by age
	backupLimit  = 10 * time.Minute
	// backupRetry is how soon a backup that failed is tried again; backupLook how often it is looked
	// whether one is due.
	backupRetry = 5 * time.Minute
	backupLook  = 10 * time.Second
)

// Scheduler saves copies of the map into a directory from time to time, and removes the oldest.
type Scheduler struct {
	log    *slog.Logger
	source func(context.Context, io.Writer) error
	failed prometheus.Counter

	mu    sync.Mutex
	cfg   config.Backup
	last  time.Time // of the newest file
	tried time.Time
	err   error // of the last attempt
	begun time.Time
}

// NewScheduler creates a scheduler that reads backups from source; reg may be nil.
func NewScheduler(cfg config.Backup, source func(context.Context, io.Writer) error, log *slog.Logger, reg prometheus.Registerer) *Scheduler {
	b := &Scheduler{log: log, source: source, begun: time.Now(), failed: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "murder_backup_failures_total", Help: "Scheduled backups that failed."})}
	b.Configure(cfg)
	age := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "murder_backup_age_seconds", Help: "Age of the newest scheduled backup; -1 without one."}, func() float64 {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.last.IsZero() {
			return -1
		}
		return time.Since(b.last).Seconds()
	})
	if reg != nil {
		reg.MustRegister(b.failed, age)
	}
	return b
}

// Configure sets or changes the schedule.
func (b *Scheduler) Configure(cfg config.Backup) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if cfg.Dir != b.cfg.Dir {
		b.last, b.tried, b.err = time.Time{}, time.Time{}, nil
		if files := backupFiles(cfg.Dir); len(files) > 0 {
			b.last = backupTime(files[len(files)-1])
		}
	}
	b.cfg = cfg
}

// Run saves each backup when it is due, until ctx ends.
func (b *Scheduler) Run(ctx context.Context) {
	tick := time.NewTicker(backupLook)
	defer tick.Stop()
	for {
		b.mu.Lock()
		cfg, now := b.cfg, time.Now()
		due := cfg.Dir != "" && now.Sub(b.last) >= cfg.Every.Duration && (b.err == nil || now.Sub(b.tried) >= backupRetry)
		b.mu.Unlock()
		if due {
			b.save(ctx, cfg, now)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (b *Scheduler) save(ctx context.Context, cfg config.Backup, now time.Time) {
	ctx, cancel := context.WithTimeout(ctx, backupLimit)
	defer cancel()
	path := filepath.Join(cfg.Dir, backupPrefix+now.UTC().Format(backupStamp)+backupSuffix)
	size, err := atomicfile.Write(path, 0o600, func(w io.Writer) error { return b.source(ctx, w) })
	b.mu.Lock()
	b.tried, b.err = now, err
	if err == nil {
		b.last = now
	}
	b.mu.Unlock()
	if err != nil {
		b.failed.Inc()
		b.log.Error("backup failed", "dir", cfg.Dir, "err", err)
		return
	}
	b.log.Info("backup saved", "file", path, "octets", size)
	for _, old := range surplus(ofCluster(backupFiles(cfg.Dir), clusterOf(path)), cfg.Keep) {
		if err := os.Remove(old); err != nil {
			b.log.Warn("cannot remove an old backup", "file", old, "err", err)
		}
	}
}

// backupFiles returns the paths of the backups in a directory, the oldest first. Other files are none
// of ours.
func backupFiles(dir string) []string {
	entries, _ := os.ReadDir(dir)
	var files []string
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); e.Type().IsRegular() && !backupTime(path).IsZero() {
			files = append(files, path)
		}
	}
	slices.Sort(files)
	return files
}

func backupTime(path string) time.Time {
	stamp, ok := strings.CutPrefix(filepath.Base(path), backupPrefix)
	stamp, whole := strings.CutSuffix(stamp, backupSuffix)
	t, err := time.Parse(backupStamp, stamp)
	if !ok || !whole || err != nil {
		return time.Time{}
	}
	return t
}

// ofCluster leaves out the backups of other clusters: they may be all that is left of one that was lost.
func ofCluster(files []string, id string) []string {
	return slices.DeleteFunc(files, func(path string) bool {
		of := clusterOf(path)
		return of != id && of != ""
	})
}

// clusterOf is the cluster that has made a backup, "" if the file does not tell.
func clusterOf(path string) string {
	h, err := readHeader(path)
	if err != nil {
		return ""
	}
	return h.ClusterID
}

func surplus(files []string, keep int) []string { return files[:max(0, len(files)-keep)] }

// Last returns the time of the newest scheduled backup, or zero.
func (b *Scheduler) Last() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last
}

// Trouble says what an operator should know, "" when all is well.
func (b *Scheduler) Trouble(now time.Time) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	since := b.last
	if since.IsZero() {
		since = b.begun
	}
	switch age := now.Sub(since); {
	case b.cfg.Dir == "":
		return ""
	case b.err != nil:
		return fmt.Sprintf("the last scheduled backup failed: %v", b.err)
	case age > 2*b.cfg.Every.Duration+time.Minute:
		return fmt.Sprintf("the newest scheduled backup is %v old", age.Round(time.Minute))
	}
	return ""
}
