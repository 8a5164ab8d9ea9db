package checkup

import (
	"context"
	"maps"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

const (
	// A backend that works is tested again after watchEvery. One that does not is retried at intervals that double
	// from retryFirst to retryMax.
	watchEvery = 5 * time.Minute
	retryFirst = 2 * time.Second
	retryMax   = 30 * time.Second
	// keepFor is how long doctor repeats what only an operator's check can find.
	keepFor = 24 * time.Hour
)

// watched is a frontend's last test of a backend.
type watched struct {
	problems []backendcheck.Result
	services []backend.Service // that have a verdict in the backend.Set
	at       time.Time
	interval time.Duration
	// asked means that an operator's check has shown the optional problems. Until then they are notices, because the
	// site may have done without those features for years.
	asked bool
	// suspects are new problems that the next test must confirm: the backend may have been restarting.
	suspects []backendcheck.Result
}

// unconfirmed returns the problems that no earlier test has found.
func (w watched) unconfirmed(problems []backendcheck.Result) []backendcheck.Result {
	known := slices.Concat(w.problems, w.suspects)
	return slices.DeleteFunc(slices.Clone(problems), func(r backendcheck.Result) bool {
		return slices.ContainsFunc(known, func(k backendcheck.Result) bool { return k.Check == r.Check && k.Optional == r.Optional })
	})
}

// kept are results of the tests that need an administrator, which do not run in the background.
type kept struct {
	results []backendcheck.Result
	at      time.Time
}

func (s *Service) watch(ctx context.Context) {
	tick := time.NewTicker(retryFirst)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if f := s.cfg.Frontend(); f != nil && f.Watch && len(f.Services) > 0 {
			due := s.due(f)
			inParallel(len(due), func(i int) { s.run(ctx, f, due[i], false) })
		}
	}
}

// due returns the backends to test now, and drops the results of those that are no longer known.
func (s *Service) due(f *Frontend) (due []mbox.Server) {
	inUse, known := f.Backends.All(), s.cfg.Names()
	s.mu.Lock()
	defer s.mu.Unlock()
	for server, w := range s.watched {
		if !slices.Contains(known, server) && time.Since(w.at) > watchEvery {
			for _, svc := range w.services {
				f.Backends.Checked(server, svc, backend.Fault{})
			}
			delete(s.watched, server)
		}
	}
	for _, server := range inUse {
		w := s.watched[server]
		// Real traffic has met a failure: find its cause, or that it is over.
		if slices.ContainsFunc(f.Backends.State(server), func(st backend.State) bool { return st.Shut() || st.Faulty() }) {
			w.interval = min(w.interval, retryMax)
		}
		if time.Since(w.at) >= w.interval {
			due = append(due, server)
		}
	}
	return due
}

// run tests a backend, and records the outcome for doctor and for the backend's state.
func (s *Service) run(ctx context.Context, f *Frontend, server mbox.Server, asked bool) (backendcheck.Target, backendcheck.Report) {
	registered, _ := s.host.State().Backend(server)
	target := backendcheck.Target{Server: server, Settings: f.Backends.Settings(server), Namespace: f.Namespace, Own: f.Own,
		FormerNames: registered.FormerNames}
	report := target.Run(ctx, f.Services)
	if ctx.Err() != nil {
		return target, report
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.watched[server]
	w := watched{at: time.Now(), interval: watchEvery, asked: asked || before.asked && len(before.problems) > 0}
	failing := report.Down
	for _, r := range report.Results {
		if r.Status == backendcheck.Problem && !report.Down { // real traffic reports a backend that is down
			w.problems, failing = append(w.problems, r), failing || !r.Optional || w.asked
		}
	}
	if fresh := before.unconfirmed(w.problems); len(fresh) > 0 && !asked {
		before.at, before.interval, before.suspects = w.at, retryFirst, append(before.suspects, fresh...)
		s.watched[server] = before
		return target, report
	}
	if failing {
		w.interval = retryFirst
		if before.interval <= retryMax {
			w.interval = min(max(2*before.interval, retryFirst), retryMax)
		}
	}
	for _, svc := range before.services {
		if _, tested := report.Services[svc]; !tested {
			f.Backends.Checked(server, svc, backend.Fault{})
		}
	}
	for svc, r := range report.Services {
		w.services = append(w.services, svc)
		f.Backends.Checked(server, svc, backend.Fault{Reason: r.Detail, Hint: finding(server, r).Next, At: w.at})
	}
	s.watched[server] = w
	return target, report
}

func (s *Service) keep(server mbox.Server, results []backendcheck.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept[server] = kept{results, time.Now()}
}

// forget drops the kept results of a backend that is about to be checked again, perhaps by another node; "" means all.
func (s *Service) forget(server mbox.Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.kept, func(name mbox.Server, _ kept) bool { return server == "" || name == server })
}

func (s *Service) findings() []admin.Finding {
	list, known := loginFindings(s.cfg.Logins()), s.cfg.Names()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, server := range slices.Sorted(maps.Keys(s.watched)) {
		w := s.watched[server]
		for _, r := range w.problems {
			f := finding(server, r)
			if r.Optional && !w.asked {
				f.Level = admin.LevelNotice
			}
			list = append(list, f)
		}
	}
	for _, server := range known {
		for _, r := range s.kept[server].results {
			if r.Status == backendcheck.Problem && time.Since(s.kept[server].at) < keepFor {
				list = append(list, finding(server, r))
			}
		}
	}
	return list
}

func finding(server mbox.Server, r backendcheck.Result) admin.Finding {
	next := "murderctl backend check " + string(server)
	if advice := r.Advice(); advice != "" {
		next = advice + "; then " + next
	}
	return admin.Finding{Level: admin.LevelProblem, Kind: "backend", Subject: string(server), Detail: r.Check + ": " + r.Detail, Next: next}
}
