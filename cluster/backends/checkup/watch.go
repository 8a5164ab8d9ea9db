package checkup

import (
	"context"
	"maps"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends/health"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/backend"
	"murder/internal/backendcheck"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

var callAgain = service.Method[mbox.Server, service.None]{Name: "backend-check-again", Access: service.Relayed, NotToAgents: true}

// keepFor is how long doctor repeats what only an operator's check can find.
const keepFor = 24 * time.Hour

// watched is a frontend's last test of a backend.
type watched struct {
	problems  []backendcheck.Result
	verdicts  map[backend.Service]backendcheck.Result // those that the backend.Set has been given
	at        time.Time
	changedAt time.Time // at, if the test before had other problems
	interval  time.Duration
	down      bool // the latest attempt got no greeting; the rest is of the test before
	tooOld    bool // Cyrus before 3.2
	glance    bool // it is Cyrus, and this frontend serves IMAP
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

func (s *Service) registerProbes() {
	s.optional = health.Probe[mbox.Server, *Frontend, struct{}]{Every: health.Tick, Lock: &s.mu,
		Targets: s.inUse, Due: s.optionalDue, Run: s.tryOptional}
	s.tests = health.Probe[mbox.Server, *Frontend, schedule]{Every: health.Tick, Jitter: 0.5, Lock: &s.mu,
		Targets: s.testedBackends, Due: s.testDue, Run: s.runPlanned}
	s.optional.Register(s.cfg.Backends.Health)
	s.tests.Register(s.cfg.Backends.Health)
}

// inUse returns nil unless this node is serving clients.
func (s *Service) inUse() map[mbox.Server]*Frontend {
	f := s.cfg.Frontend()
	if f == nil || len(f.Services) == 0 {
		return nil
	}

	all := make(map[mbox.Server]*Frontend)
	for _, server := range f.Backends.All() {
		all[server] = f
	}
	return all
}

// testedBackends is inUse, and drops the results of backends that are no longer known. An operator can also test others.
func (s *Service) testedBackends() map[mbox.Server]*Frontend {
	inUse := s.inUse()
	if inUse == nil {
		return nil
	}

	known := s.names()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.watched, func(server mbox.Server, _ watched) bool { return !slices.Contains(known, server) })
	return inUse
}

// situation needs s.mu.
func (s *Service) situation(server mbox.Server, f *Frontend, turn health.Turn) situation {
	return situation{turn: turn, last: s.watched[server], states: f.Backends.State(server), login: loginOf(f.Backends.Settings(server)),
		lookout: s.cfg.Backends.Health.Lookout(server), routine: f.Watch}
}

func (s *Service) testDue(server mbox.Server, f *Frontend, slot *health.Slot[schedule]) bool {
	plan, seen, now := &slot.State, s.situation(server, f, slot.Turn), time.Now()
	plan.notice(seen, now)
	test := plan.due(seen, now)
	if test != noTest {
		plan.start(test, seen, now)
	}
	return test != noTest
}

func (s *Service) runPlanned(ctx context.Context, server mbox.Server, f *Frontend, slot *health.Slot[schedule]) {
	ctx, plan := f.Backends.Probing(ctx), &slot.State
	if plan.next.kind == wholeTest || !s.glance(ctx, f, server, plan) {
		s.run(ctx, f, server, occasion{announce: plan.next.announce})
	}
}

// glance reports whether IMAP and LMTP accept a login. An open LMTP connection has shown that already.
func (s *Service) glance(ctx context.Context, f *Frontend, server mbox.Server, plan *schedule) bool {
	target := s.target(f, server)
	var ok, tested bool
	if plan.next.asSelf {
		ok, tested = target.GlanceAsSelf(ctx)
		s.mu.Lock()
		plan.needsUser = !tested
		s.mu.Unlock()
	}
	if !tested {
		ok = target.Glance(ctx)
	}
	if !ok {
		return false
	}

	idle := func(st backend.State) bool { return st.Service == backend.LMTP && st.Usable() && st.Conns == 0 }
	return !slices.ContainsFunc(f.Backends.State(server), idle) || target.AcceptsLogin(ctx, backend.LMTP)
}

// again has a backend tested soon, because another frontend has found a change.
func (s *Service) again(_ context.Context, _ identity.Member, server mbox.Server) (service.None, error) {
	spread := s.cfg.Backends.Health.Lookout(server).Spread
	s.mu.Lock()
	defer s.mu.Unlock()

	ownNews := time.Since(s.watched[server].changedAt) < retryFirst // the sender is called too
	if slot := s.tests.Slots[server]; slot != nil && !ownNews && slot.State.again.IsZero() {
		slot.State.again = time.Now().Add(spread)
	}
	return nil, nil
}

func (s *Service) target(f *Frontend, server mbox.Server) backendcheck.Target {
	registered, _ := s.host.State().Backend(server)
	began := time.Now()
	delivering := func() bool {
		return slices.ContainsFunc(f.Backends.State(server), func(st backend.State) bool {
			return st.Service == backend.LMTP && !st.Down() && st.HeardAt.After(began)
		})
	}
	var delay time.Duration
	for _, st := range f.Backends.State(server) {
		if !st.Down() {
			delay = max(delay, min(st.Delay, backend.LoginLimit))
		}
	}

	return backendcheck.Target{Server: server, Settings: f.Backends.Settings(server), Namespace: f.Namespace, Own: f.Own, Delivering: delivering,
		Sample:      s.cfg.Backends.Health.Sample(f.Namespace, server),
		SpoolFailed: func(owner mbox.UserID, reply string) { f.Backends.SpoolFailed(server, owner, reply) },
		Delay:       delay, FormerNames: registered.FormerNames, Mailboxes: func(yield func(mbox.Entry) bool) { s.host.State().Ascend("", yield) }}
}

// occasion is why a test runs.
type occasion struct {
	asked    bool // by an operator
	announce bool // the other frontends should hear of a change
}

// run tests a backend, and records the outcome for doctor and for the backend's state.
func (s *Service) run(ctx context.Context, f *Frontend, server mbox.Server, why occasion) (backendcheck.Target, backendcheck.Report) {
	target := s.target(f, server)
	target.Quiet = !why.asked
	for _, st := range f.Backends.State(server) {
		if st.Worked() {
			target.Worked = append(target.Worked, st.Service)
		}
		if st.Service == backend.POP3 && (st.Shut() || st.Problem.Reason != "") { // only a login shows whether that is over
			target.Quiet = false
		}
	}

	report := target.Run(ctx, f.Services)
	states := f.Backends.State(server)
	// The test has its own connections. Where it disagrees with the backend's state, a probe brings that up to date.
	inParallel(len(f.Services), func(i int) {
		svc := f.Services[i]
		at := slices.IndexFunc(report.Results, func(r backendcheck.Result) bool { return r.Check == svc.String() })
		failed := at >= 0 && report.Results[at].Status == backendcheck.Problem
		if !report.Down && failed != slices.ContainsFunc(states, func(st backend.State) bool { return st.Service == svc && !st.DownSince.IsZero() }) {
			f.Backends.Probe(ctx, server, svc)
		}
	})
	if ctx.Err() != nil {
		return target, report
	}
	if !report.Down {
		s.cfg.Backends.SetTooOld(server, report.TooOld)
	}
	changed := s.record(f, server, report, why.asked)
	if changed && why.announce {
		s.host.Go(func(ctx context.Context) { callAgain.AskAll(ctx, s.host, server) }) // who misses it tests later
	}
	return target, report
}

// record stores the outcome of a test, and reports whether its problems differ from those of the test before.
func (s *Service) record(f *Frontend, server mbox.Server, report backendcheck.Report, asked bool) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before, tested := s.watched[server]
	retry := retryFirst
	if before.interval <= retryMax {
		retry = min(max(2*before.interval, retryFirst), retryMax)
	}
	if report.Down { // the probes report that
		before.at, before.interval, before.down = time.Now(), retry, true
		s.watched[server] = before
		return false
	}
	w := watched{at: time.Now(), interval: watchEvery, asked: asked || before.asked && len(before.problems) > 0,
		verdicts: maps.Clone(report.Services), glance: f.Services[0] == backend.IMAP, tooOld: report.TooOld}
	for _, r := range report.Results {
		if r.Check == "proxy-login" && r.Status == backendcheck.Skipped {
			w.glance = false
		}
		if r.Status != backendcheck.Problem {
			continue
		}
		if r.Ungreeted { // the probes report that, and its end
			maps.DeleteFunc(w.verdicts, func(_ backend.Service, v backendcheck.Result) bool { return v.Ungreeted })
			continue
		}
		w.problems = append(w.problems, r)
		if !r.Optional || w.asked {
			w.interval = retry
		}
		for _, st := range f.Backends.State(server) {
			if st.Down() && st.Service.String() == r.Check { // an optional service that used to work
				w.verdicts[st.Service] = r
			}
		}
	}
	if fresh := before.unconfirmed(w.problems); len(fresh) > 0 && !asked && !slices.ContainsFunc(w.problems, certain) {
		before.at, before.interval, before.suspects = w.at, retryFirst, append(before.suspects, fresh...)
		s.watched[server] = before
		return false
	}
	for svc := range before.verdicts {
		if _, tested := w.verdicts[svc]; !tested {
			f.Backends.Checked(server, svc, backend.Fault{})
		}
	}
	for svc, r := range w.verdicts {
		f.Backends.Checked(server, svc, backend.Fault{Reason: r.Detail, Hint: r.Advice(), At: w.at, Closed: r.Closed, Slow: r.Slow})
	}

	changed = tested && !slices.EqualFunc(before.problems, w.problems, func(a, b backendcheck.Result) bool { return a.Check == b.Check })
	if changed {
		w.changedAt = w.at
	}
	s.watched[server] = w
	return changed
}

// certain problems need no confirmation, because a restart cannot cause them.
func certain(r backendcheck.Result) bool { return r.Check == "namespace" || r.Closed || r.Untrusted }

func (s *Service) keep(server mbox.Server, results []backendcheck.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept[server] = &kept{results: results, at: time.Now()}
}

// forget drops the kept results of a backend that is about to be checked again, perhaps by another node; "" means all.
func (s *Service) forget(server mbox.Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.kept, func(name mbox.Server, _ *kept) bool { return server == "" || name == server })
}

func (s *Service) findings() []admin.Finding {
	self, _ := s.host.State().Node(s.host.ID)
	list, known := loginFindings(markAgentLogins(self, s.cfg.Logins())), s.names()
	list = append(list, s.refusalFindings()...)
	// The logins of a fenced backend are refused on purpose.
	list = slices.DeleteFunc(list, func(f admin.Finding) bool { return s.host.State().Fenced(mbox.Server(f.Subject)) })
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, server := range slices.Sorted(maps.Keys(s.watched)) {
		w := s.watched[server]
		if w.tooOld {
			list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "backend", Subject: string(server),
				Detail:    "version: Cyrus is older than 3.2: " + cyrusadmin.OldLimits,
				Diagnosis: admin.Diagnose("too-old", "Cyrus on "+string(server)+" is too old", admin.Do(cyrusadmin.OldAdvice))})
		}
		for _, r := range w.problems {
			// The verdicts are part of the finding about the outage.
			if w.down || slices.ContainsFunc(slices.Collect(maps.Values(w.verdicts)), func(v backendcheck.Result) bool { return v.Detail == r.Detail }) {
				continue
			}
			f := finding(server, r)
			if r.Optional && !w.asked {
				f.Level = admin.LevelNotice
			} else if r.Optional {
				f.Urgency = admin.UrgencyToday
			}
			list = append(list, f)
		}
	}
	for _, server := range known {
		k := s.kept[server]
		if k == nil || time.Since(k.at) >= keepFor {
			continue
		}
		for _, r := range k.results {
			if r.Status == backendcheck.Problem {
				f := finding(server, r)
				f.Urgency = admin.UrgencyToday // it concerns moves and administration, and may be a day old
				list = append(list, f)
			}
		}
	}

	for i, f := range list {
		if f.Level == admin.LevelProblem && s.host.State().Standby(mbox.Server(f.Subject)) { // it serves no users
			list[i].Urgency = admin.UrgencyToday
		}
	}
	return list
}

func finding(server mbox.Server, r backendcheck.Result) admin.Finding {
	steps := append(fixSteps(server, r), admin.Run(admin.Suggest("backend check", server)))
	return admin.Finding{Level: admin.LevelProblem, Kind: "backend", Subject: string(server), Detail: r.Check + ": " + r.Detail,
		Diagnosis: admin.Diagnose("check-"+r.Check, string(server)+" fails the check "+r.Check, steps...)}
}

// fixSteps returns the fixes of a result as alternatives.
func fixSteps(server mbox.Server, r backendcheck.Result) (steps []admin.Step) {
	if r.Closed {
		return []admin.Step{admin.Do(r.Advice())}
	}

	for i, fix := range r.Fixes {
		step := admin.Do(fix.Where() + ": " + fix.Text())
		if fix.File == backendcheck.Shell {
			step = admin.Do(fix.Where()).On(string(server)).Run(fix.Text())
		}
		if i > 0 {
			step.Condition = "or"
		}
		steps = append(steps, step)
	}
	return steps
}
