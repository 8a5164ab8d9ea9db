package health

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/backend"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

// A storage error in a frontend's traffic or routine login is only a suspicion, because a corrupt mailbox causes the same
// reply. The frontend has the leader test the spool (spool_tester.go), and repeats that until it works.

const (
	callTestSpool   = "backend-test-spool"   // a frontend to the leader
	callSpoolTested = "backend-spool-tested" // a coordinator to all nodes

	// spoolRetest is the least time between the tests that frontends cause, however many they are.
	spoolRetest = 3 * time.Second
	// spoolTestLimit includes the administrator's login.
	spoolTestLimit = 2 * backend.LoginLimit
)

// spools is what a node knows about the backends' spools.
type spools struct {
	mu      sync.Mutex
	known   map[mbox.Server]spoolKnowledge // on a frontend
	testers map[mbox.Server]*spoolTester   // on a coordinator
	samples map[mbox.Server]cachedSample
}

// spoolKnowledge is the latest test that a frontend has received.
type spoolKnowledge struct {
	spool     backendcheck.Spool
	received  time.Time
	requested time.Time
	waiting   bool
	untested  bool // the latest request has failed, as it does without move.authname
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
	m.spools.known = make(map[mbox.Server]spoolKnowledge)
	m.spools.testers = make(map[mbox.Server]*spoolTester)
	m.spools.samples = make(map[mbox.Server]cachedSample)

	m.host.Register(service.Service{Name: "spools", Calls: []service.Call{
		service.Handle(callTestSpool, service.Frontends, m.testForFrontend),
		service.Handle(callSpoolTested, service.Coordinators, m.spoolTested),
	}})
}

// failing reports whether a test has found a fault lately.
func (k spoolKnowledge) failing(now time.Time) bool {
	return k.spool.Failing() && now.Sub(k.received) < backend.SpoolErrorsFresh
}

// due reports whether to request a test. The leader may respond with one from before an error, so each error causes two.
func (k spoolKnowledge) due(now, lastError time.Time) bool {
	if k.waiting || now.Sub(k.requested) < spoolRetest || now.Sub(k.received) < spoolRetest { // it would get the same test again
		return false
	}
	return k.failing(now) || !lastError.IsZero() && (k.untested || k.requested.Before(lastError.Add(spoolRetest)))
}

// watchSpools requests the tests that are due. Without storage errors there are none.
func (m *Monitor) watchSpools() {
	set := m.cfg.Set()
	if set == nil {
		return
	}
	servers := m.unfenced(m.cfg.InUse())

	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	maps.DeleteFunc(m.spools.known, func(server mbox.Server, _ spoolKnowledge) bool { return !slices.Contains(servers, server) })
	for _, server := range servers {
		k := m.spools.known[server]
		if !k.due(time.Now(), set.SpoolErrors(server).At) || set.Broken(server, backend.IMAP) {
			continue
		}
		k.waiting, k.requested = true, time.Now()
		m.spools.known[server] = k
		m.host.Go(func(ctx context.Context) { m.requestSpoolTest(ctx, set, server) })
	}
}

func (m *Monitor) requestSpoolTest(ctx context.Context, set *backend.Set, server mbox.Server) {
	ctx, cancel := context.WithTimeout(ctx, spoolTestLimit)
	defer cancel()
	var spool backendcheck.Spool
	err := m.host.CallLeader(ctx, callTestSpool, spoolRequest{server, set.SpoolErrors(server).Reply}, &spool)

	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	k := m.spools.known[server]
	k.waiting, k.untested = false, err != nil
	if err == nil {
		k.spool, k.received = spool, time.Now()
	}
	m.spools.known[server] = k
}

func (m *Monitor) spoolTested(_ context.Context, _ identity.Member, r spoolReport) (service.None, error) {
	if m.cfg.Set() == nil {
		return nil, nil
	}

	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	k := m.spools.known[r.Server]
	k.spool, k.received, k.untested = r.Spool, time.Now(), false
	m.spools.known[r.Server] = k
	return nil, nil
}

// spoolFault returns this frontend's verdict on a spool.
func (m *Monitor) spoolFault(set *backend.Set, server mbox.Server) spoolFault {
	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	return judgeSpool(time.Now(), m.spools.known[server], set.SpoolErrors(server))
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
