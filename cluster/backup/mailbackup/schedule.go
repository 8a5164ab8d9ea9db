package mailbackup

import (
	"context"
	"slices"
	"time"

	"murder/internal/config"
	"murder/internal/mailrepo"
)

const (
	tick         = time.Minute      // also bounds the effect of a change of the clock
	refreshEvery = 15 * time.Minute // of what is known about a working repository
	minRetry     = 5 * time.Minute
	maxRetry     = 4 * time.Hour
)

// schedule starts the runs that are due.
func (s *Service) schedule(ctx context.Context) {
	for woken := true; ctx.Err() == nil; {
		if k := s.knowledge(); woken || k.blocked != nil || time.Since(k.read) >= refreshEvery {
			s.refresh(ctx)
		}

		wait := tick
		if next, now := s.nextRun(), s.host.Now(); next.After(now) {
			wait = min(wait, next.Sub(now))
		} else if !next.IsZero() {
			s.startScheduled(ctx)
		}

		select {
		case <-ctx.Done():
		case <-time.After(wait):
			woken = false
		case <-s.wake:
			woken = true
		}
	}
}

func (s *Service) startScheduled(ctx context.Context) {
	s.refresh(ctx) // the map may have lost its accounts since the last time
	if s.nextRun().IsZero() {
		return
	}
	if _, err := s.startRun(ctx, Request{}); err != nil {
		s.host.Log.Warn("the scheduled mail backup is postponed", "err", err)
	}
}

// nextRun returns zero while a full run is in progress, or none can start.
func (s *Service) nextRun() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()

	cfg := s.cfg.Settings()
	running := slices.ContainsFunc(s.tasks, func(t *Task) bool { return t.full && !t.Finished })
	if running || s.known.blocked != nil || cfg.Repository == "" || cfg.Repository != s.known.record.Repository {
		return time.Time{}
	}
	return due(cfg, s.host.Now(), s.known.savedUpTo, later(s.tried, s.known.finished))
}

// due returns the time of the next run, which is not after now if one is due. savedUpTo is the time at which every account
// had been saved, and tried is when the last run ended.
func due(cfg config.MailBackup, now, savedUpTo, tried time.Time) time.Time {
	start, _ := cfg.StartOffset() // the configuration is valid
	_, zone := now.Zone()
	wallClock := time.Duration(now.UnixNano()) + time.Duration(zone)*time.Second
	slot := now.Round(0).Add(-((wallClock - start) % cfg.Every.Duration))
	next := slot.Add(cfg.Every.Duration)

	switch {
	case !savedUpTo.Before(slot.Truncate(time.Second)):
		return next
	case tried.Before(slot), tried.After(now):
		return slot
	}
	// The delay doubles with each failure, without a counter that a restart would lose.
	return earlier(next, tried.Add(min(max(tried.Sub(slot), minRetry), maxRetry)))
}

// savedUpTo returns zero for a run that needs a retry. Accounts that no run has visited yet wait for their turn.
func savedUpTo(run *mailrepo.Run) time.Time {
	if run.Finished.IsZero() {
		return time.Time{}
	}

	upTo := run.Time
	for _, e := range run.Accounts {
		if e.Failure != "" {
			return time.Time{}
		}
		if e.Index != "" {
			upTo = earlier(upTo, e.Saved)
		}
	}
	return upTo
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
