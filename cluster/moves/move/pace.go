package move

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	paceInterval = 10 * time.Second // between two timed logins at a backend, and the limit of each
	// paceMemory is for how long a backend is compared with its best time. So a pause ends even if it stays slow.
	paceMemory = time.Hour
	slowFactor = 3
	slowFloor  = 100 * time.Millisecond // no user notices less, whatever the ratio
	pauseAfter = time.Minute            // at half the rate
)

// pacer slows down copying for a backend that struggles. While a plan runs, including its wait for move.settle, each
// coordinator times a login at the plan's backends.
type pacer struct {
	host *service.Host
	dial func(context.Context, mbox.Server) (*cyrusadmin.Client, error)

	mu       sync.Mutex
	backends map[mbox.Server]*responseTimes
}

// responseTimes is the recent history of one backend.
type responseTimes struct {
	latest    []time.Duration // the last three
	medians   []timed         // of latest, for paceMemory
	best      time.Duration   // the least of medians
	slowSince time.Time       // zero unless it is slow
}

type timed struct {
	at   time.Time
	took time.Duration
}

func (r *responseTimes) add(now time.Time, took time.Duration) {
	if r.latest = append(r.latest[max(0, len(r.latest)-2):], took); len(r.latest) < 3 {
		return
	}
	median := slices.Sorted(slices.Values(r.latest))[1] // one outlier changes nothing
	r.medians = append(slices.DeleteFunc(r.medians, func(t timed) bool { return now.Sub(t.at) > paceMemory }), timed{now, median})
	r.best = median
	for _, t := range r.medians {
		r.best = min(r.best, t.took)
	}
	if median < max(slowFactor*r.best, slowFloor) {
		r.slowSince = time.Time{}
	} else if r.slowSince.IsZero() {
		r.slowSince = now
	}
}

// factor is the share of the plan's rate that the backend can bear.
func (r *responseTimes) factor(now time.Time) float64 {
	switch {
	case r == nil || r.slowSince.IsZero():
		return 1
	case now.Sub(r.slowSince) < pauseAfter:
		return 0.5
	}
	return 0
}

func newPacer(h *service.Host, dial func(context.Context, mbox.Server) (*cyrusadmin.Client, error)) *pacer {
	p := &pacer{host: h, dial: dial, backends: map[mbox.Server]*responseTimes{}}
	if h.Role != identity.Coordinator {
		return p
	}
	h.Register(service.Service{Name: "move-pace", Findings: p.findings, Run: func(ctx context.Context) {
		for tick := time.Tick(paceInterval); ; {
			select {
			case <-tick:
				p.measure(ctx)
			case <-ctx.Done():
				return
			}
		}
	}})
	return p
}

// measure times one login at each backend that has moves ahead of it, and forgets the others.
func (p *pacer) measure(ctx context.Context) {
	v, involved := p.host.State(), map[mbox.Server]bool{}
	for j := range v.Jobs {
		if j.State != fsm.JobRunning || j.Pending() == 0 {
			continue
		}
		v.JobItems(fsm.ItemID{Job: j.ID}, func(it fsm.JobItem) bool {
			if m, ok := it.Move(); ok && it.State <= fsm.ItemRunning {
				involved[v.MoveEnd(m.From)], involved[v.MoveEnd(m.To)] = true, true
			}
			return true
		})
	}
	p.mu.Lock()
	maps.DeleteFunc(p.backends, func(server mbox.Server, _ *responseTimes) bool { return !involved[server] })
	p.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, paceInterval)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for server := range involved {
		wg.Go(func() {
			began := time.Now()
			c, err := p.dial(ctx, server)
			took := time.Since(began)
			if err == nil {
				c.Close()
			} else if ctx.Err() == nil {
				return // it is down, not slow: the moves report that
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			if p.backends[server] == nil {
				p.backends[server] = new(responseTimes)
			}
			p.backends[server].add(time.Now(), took)
		})
	}
}

// factor is jobs.Kind.Pace. A move that holds its user is never slowed down.
func (p *pacer) factor(it fsm.JobItem) float64 {
	m, ok := it.Move()
	if !ok || m.Held {
		return 1
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	v, now := p.host.State(), time.Now()
	return min(p.backends[v.MoveEnd(m.From)].factor(now), p.backends[v.MoveEnd(m.To)].factor(now))
}

func (p *pacer) findings() (list []admin.Finding) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, server := range slices.Sorted(maps.Keys(p.backends)) {
		if r := p.backends[server]; r.factor(time.Now()) == 0 {
			list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "move", Subject: string(server),
				Detail: fmt.Sprintf("copying is paused because logins there take %v instead of %v",
					r.medians[len(r.medians)-1].took.Round(time.Millisecond), r.best.Round(time.Millisecond)),
				Diagnosis: admin.Diagnose("paused", "Moves are paused because "+string(server)+" is slow",
					admin.Do("check the backend's load; the moves continue when it recovers, or within an hour"))})
		}
	}
	return list
}
