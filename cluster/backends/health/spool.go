package health

import (
	"context"
	"sync"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/backend"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

// A storage error or a late reply in a frontend's traffic or routine login is only a suspicion, because one mailbox can cause
// that. The frontend has the leader test the spool (spool_tester.go), and repeats that until it works.

var (
	callTestSpool   = service.Method[spoolRequest, backendcheck.Spool]{Name: "backend-test-spool", Access: service.Frontends} // a frontend to the leader
	callSpoolTested = service.Method[spoolReport, service.None]{Name: "backend-spool-tested", Access: service.Coordinators}   // a coordinator to all nodes
)

const (
	// spoolRetest is the least time between the tests that frontends cause, however many they are.
	spoolRetest = 3 * time.Second
	// spoolTestLimit includes the administrator's login.
	spoolTestLimit = backend.LoginLimit + backendcheck.SpoolTestLimit + time.Second
)

// spools is what a node knows about the backends' spools.
type spools struct {
	mu      sync.Mutex
	known   Probe[mbox.Server, *backend.Set, spoolKnowledge] // on a frontend
	testers map[mbox.Server]*spoolTester                     // on a coordinator
	samples map[mbox.Server]cachedSample
}

// spoolKnowledge is the latest test that a frontend has received.
type spoolKnowledge struct {
	spool    backendcheck.Spool
	received time.Time
	untested bool // the latest request has failed, as it does without move.authname
}

// spoolRequest is the request of callTestSpool.
type spoolRequest struct {
	Server mbox.Server `json:"server"`
	Reply  string      `json:"reply,omitempty"` // the frontend's latest storage error
}

// spoolReport is the request of callSpoolTested.
type spoolReport struct {
	Server mbox.Server        `json:"server"`
	Spool  backendcheck.Spool `json:"spool"`
}

func (m *Monitor) registerSpools() {
	m.spools.known = Probe[mbox.Server, *backend.Set, spoolKnowledge]{Every: watchEvery, Lock: &m.spools.mu,
		Targets: m.watchedSpools, Due: m.spoolDue, Run: m.requestSpoolTest}
	m.spools.known.Register(m)
	m.spools.testers = make(map[mbox.Server]*spoolTester)
	m.spools.samples = make(map[mbox.Server]cachedSample)

	m.host.Register(service.Service{Name: "spools", Calls: []service.Call{
		callTestSpool.Handle(m.testForFrontend),
		callSpoolTested.Handle(m.spoolTested),
	}})
}

// failing reports whether a test has found a fault lately.
func (k spoolKnowledge) failing(now time.Time) bool {
	return k.spool.Failing() && now.Sub(k.received) < backend.SpoolErrorsFresh
}

// due reports whether to request a test. The leader may respond with one from before an error, so each error causes two.
func (k spoolKnowledge) due(now, requested, lastError time.Time) bool {
	if now.Sub(requested) < spoolRetest || now.Sub(k.received) < spoolRetest { // it would get the same test again
		return false
	}
	return k.failing(now) || !lastError.IsZero() && (k.untested || requested.Before(lastError.Add(spoolRetest)))
}

// spoolDue requests no test without a suspicion. No client reaches a backend whose mailboxes are all missing.
func (m *Monitor) spoolDue(server mbox.Server, set *backend.Set, s *Slot[spoolKnowledge]) bool {
	suspected := set.SpoolErrors(server).At
	if count := m.host.State().Server(server); count.Missing > 1 && count.Missing == count.Active {
		suspected = time.Now()
	}
	return s.State.due(time.Now(), s.Began, suspected) && !set.Broken(server, backend.IMAP)
}

func (m *Monitor) watchedSpools() map[mbox.Server]*backend.Set {
	set := m.cfg.Set()
	if set == nil {
		return nil
	}

	all := make(map[mbox.Server]*backend.Set)
	for _, server := range m.unfenced(m.cfg.InUse()) {
		all[server] = set
	}
	return all
}

func (m *Monitor) requestSpoolTest(ctx context.Context, server mbox.Server, set *backend.Set, s *Slot[spoolKnowledge]) {
	ctx, cancel := context.WithTimeout(ctx, spoolTestLimit)
	defer cancel()
	spool, err := callTestSpool.Leader(ctx, m.host, spoolRequest{server, set.SpoolErrors(server).Reply})

	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	s.State.untested = err != nil
	if err == nil {
		s.State.spool, s.State.received = spool, time.Now()
	}
}

// OpensNothing reports whether the leader finds that a server opens no mailbox. It is false if there is no result.
func (m *Monitor) OpensNothing(ctx context.Context, server mbox.Server) bool {
	ctx, cancel := context.WithTimeout(ctx, spoolTestLimit)
	defer cancel()

	spool, err := callTestSpool.Leader(ctx, m.host, spoolRequest{Server: server})
	return err == nil && spool.OpensNothing()
}

func (m *Monitor) spoolTested(_ context.Context, _ identity.Member, r spoolReport) (service.None, error) {
	if m.cfg.Set() == nil {
		return nil, nil
	}

	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	m.spools.known.slot(r.Server).State = spoolKnowledge{spool: r.Spool, received: time.Now()}
	return nil, nil
}

// spoolFault returns this frontend's verdict on a spool.
func (m *Monitor) spoolFault(set *backend.Set, server mbox.Server) spoolFault {
	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	var known spoolKnowledge
	if s := m.spools.known.Slots[server]; s != nil {
		known = s.State
	}
	return judgeSpool(time.Now(), known, set.SpoolErrors(server))
}

// SpoolFault returns this frontend's verdict on a spool with its advice, or "" if nothing is known against it.
func (m *Monitor) SpoolFault(server mbox.Server) string {
	set := m.cfg.Set()
	if set == nil {
		return ""
	}
	if f := m.spoolFault(set, server); f.Reason != "" {
		return f.Reason + ": " + f.Hint
	}
	return ""
}
