// Package diskcheck measures whether a disk's fsync latency is low enough for a coordinator's log.
package diskcheck

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

// Report is the result of a check.
type Report struct {
	Dir     string  `json:"dir"`
	Flushes int     `json:"flushes"`
	P50     float64 `json:"p50_ms"`
	P99     float64 `json:"p99_ms"`
	Max     float64 `json:"max_ms"`
	OK      bool    `json:"ok"`
	Verdict string  `json:"verdict"`
}

// Run measures count flushes, at least one, of a temporary file in dir.
func Run(ctx context.Context, dir string, count int) (Report, error) {
	ctx, cancel := context.WithTimeout(ctx, timeLimit)
	defer cancel()
	took, err := flushes(ctx, dir, max(count, 1))
	if err != nil {
		return Report{}, fmt.Errorf("checking the disk of %s: %w", dir, err)
	}
	r := judge(took)
	r.Dir = dir
	return r, nil
}

const (
	timeLimit  = time.Minute // a disk that is not done then is judged by what it has done
	flushBytes = 8 << 10     // of a small batch with its pages
	flushFile  = 1 << 20     // written over and over, as a log file's pages are
)

// flushes measures so many, or as many as there is time for.
func flushes(ctx context.Context, dir string, count int) (took []time.Duration, err error) {
	f, err := os.CreateTemp(dir, ".check-disk.*")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	if _, err := f.Write(make([]byte, flushFile)); err != nil {
		return nil, err
	}
	if err := f.Sync(); err != nil {
		return nil, err
	}
	block := make([]byte, flushBytes)
	for i := range count {
		block[0] = byte(i)
		begun := time.Now()
		if _, err := f.WriteAt(block, int64(i*flushBytes%flushFile)); err != nil {
			return nil, err
		}
		if err := f.Sync(); err != nil {
			return nil, err
		}
		took = append(took, time.Since(begun))
		if ctx.Err() != nil {
			break
		}
	}
	return took, nil
}

// What flushes may take. A change waits for two of them on a majority of the voters.
const (
	flushGood = 10 * time.Millisecond
	flushBad  = 50 * time.Millisecond
	flushFast = 20 * time.Microsecond // no disk is faster
)

func judge(took []time.Duration) Report {
	slices.Sort(took)
	at := func(part float64) time.Duration { return took[min(int(part*float64(len(took))), len(took)-1)] }
	ms := func(d time.Duration) float64 { return float64(d.Round(time.Microsecond).Microseconds()) / 1000 }
	p50, p99 := at(.5), at(.99)
	r := Report{Flushes: len(took), P50: ms(p50), P99: ms(p99), Max: ms(at(1)), OK: true}
	switch {
	case p99 > flushBad:
		r.OK = false
		r.Verdict = "too slow for a coordinator: every change waits for a flush, and a stall of a few seconds stops the process. Use another disk"
	case p99 > flushGood:
		r.Verdict = "usable, but changes will be slow under load. Check whether something else is using this disk"
	case p50 < flushFast:
		r.Verdict = "faster than any real disk: it is in memory or ignores flushes. A coordinator needs durable storage"
	default:
		r.Verdict = "good for a coordinator"
	}
	return r
}
