package health

import (
	"cmp"
	"context"
	"slices"
	"time"

	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/backendcheck"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// maxTestGap is the longest pause between two tests that still shows a continuous fault.
	maxTestGap = 5 * spoolRetest
	// A sample is reused for sampleReuse times as long as it took to walk the map, and at most for maxSampleAge.
	sampleReuse  = 1000
	maxSampleAge = 10 * time.Minute
)

// SpoolTest is a coordinator's latest test of a spool.
type SpoolTest struct {
	backendcheck.Spool
	// ClosedSince is since when every test has found that no mailbox opens, or zero.
	ClosedSince time.Time

	began, ended time.Time
	err          error
}

// ClosedFor is how long that has been observed.
func (t SpoolTest) ClosedFor() time.Duration {
	if t.ClosedSince.IsZero() {
		return 0
	}
	return t.ended.Sub(t.ClosedSince)
}

// after sets ClosedSince. A test that fails, as on a slow server, restarts the count.
func (t SpoolTest) after(previous SpoolTest) SpoolTest {
	switch {
	case !t.OpensNothing():
	case previous.ClosedSince.IsZero() || t.began.Sub(previous.ended) > maxTestGap:
		t.ClosedSince = t.ended
	default:
		t.ClosedSince = previous.ClosedSince
	}
	return t
}

// spoolTester runs one test of a server at a time.
type spoolTester struct {
	backendcheck.SpoolTester
	last    SpoolTest
	reply   string        // that a client has got during the current fault
	running chan struct{} // closed when the test ends; nil if none runs
}

// TestSpool tests a server's spool now, as its administrator. The result becomes every frontend's verdict.
func (m *Monitor) TestSpool(ctx context.Context, server mbox.Server) (SpoolTest, error) {
	now := time.Now()
	return m.awaitSpoolTest(ctx, server, func(t SpoolTest) bool { return !t.began.Before(now) })
}

// RecentSpoolTest is TestSpool for callers that repeat it. It reuses a test of the last seconds.
func (m *Monitor) RecentSpoolTest(ctx context.Context, server mbox.Server) (SpoolTest, error) {
	now := time.Now()
	return m.awaitSpoolTest(ctx, server, func(t SpoolTest) bool { return now.Sub(t.ended) < spoolRetest })
}

// LastSpoolTest starts no test. Its result is zero unless this node has run one lately.
func (m *Monitor) LastSpoolTest(server mbox.Server) SpoolTest {
	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	if t := m.spools.testers[server]; t != nil && time.Since(t.last.ended) <= maxTestGap {
		return t.last
	}
	return SpoolTest{}
}

// testForFrontend also passes one frontend's reply on to the others, because the test gets none from a full partition.
func (m *Monitor) testForFrontend(ctx context.Context, _ identity.Member, req spoolRequest) (backendcheck.Spool, error) {
	test, err := m.RecentSpoolTest(ctx, req.Server)
	if err != nil {
		return nil, err
	}

	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	t := m.spools.testers[req.Server]
	if !test.Failing() {
		t.reply = ""
		return test.Spool, nil
	}

	t.reply = cmp.Or(req.Reply, t.reply)
	spool := slices.Clone(test.Spool)
	for i, p := range spool {
		if p.State == backendcheck.PartitionFull {
			spool[i].Reply = t.reply
		}
	}
	return spool, nil
}

func (m *Monitor) awaitSpoolTest(ctx context.Context, server mbox.Server, fresh func(SpoolTest) bool) (SpoolTest, error) {
	if _, err := m.cfg.AdminSettings(server); err != nil { // so an unknown name leaves no state
		return SpoolTest{}, err
	}

	for {
		last, running := m.startSpoolTest(server, fresh)
		if running == nil {
			return last, last.err
		}
		select {
		case <-running:
		case <-ctx.Done():
			return SpoolTest{}, ctx.Err()
		}
	}
}

// startSpoolTest returns a fresh test, or else one to wait for. That has its own context, because callers share it.
func (m *Monitor) startSpoolTest(server mbox.Server, fresh func(SpoolTest) bool) (last SpoolTest, running <-chan struct{}) {
	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	t := m.spools.testers[server]
	if t == nil {
		t = new(spoolTester)
		t.Go, t.Dial = m.host.Go, func(ctx context.Context) (*cyrusadmin.Client, error) { return m.cfg.DialAdmin(ctx, server) }
		m.spools.testers[server] = t
	}

	if fresh(t.last) {
		return t.last, nil
	}
	if t.running == nil {
		t.running = make(chan struct{})
		m.host.Go(func(ctx context.Context) { m.runSpoolTest(ctx, server, t) })
	}
	return SpoolTest{}, t.running
}

func (m *Monitor) runSpoolTest(ctx context.Context, server mbox.Server, t *spoolTester) {
	ctx, cancel := context.WithTimeout(ctx, spoolTestLimit)
	defer cancel()
	test := SpoolTest{began: time.Now()}
	test.Spool, test.err = m.testAsAdmin(ctx, server, t)
	test.ended = time.Now()

	m.spools.mu.Lock()
	previous := t.last
	t.last = test.after(previous)
	close(t.running)
	t.running = nil
	m.spools.mu.Unlock()

	repeated := slices.Equal(test.Spool, previous.Spool) && test.began.Sub(previous.ended) <= maxTestGap
	if test.err != nil || repeated {
		return
	}
	if test.Failing() {
		reason, advice := test.Explain("")
		m.host.Log.Error("backend's spool is failing", "backend", server, "err", reason, "hint", advice)
	}
	callSpoolTested.AskAll(ctx, m.host, spoolReport{server, test.Spool}) // a frontend that misses it has its own traffic
}

func (m *Monitor) testAsAdmin(ctx context.Context, server mbox.Server, t *spoolTester) (backendcheck.Spool, error) {
	c, err := t.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	sample := m.Sample(c.Namespace(), server)
	spool, err := t.Test(ctx, c, sample)
	if v := m.host.State(); err == nil && v.Pair(server).Primary() == "" && holdsAll(v, server, sample) {
		spool = spool.OfBackend(sample)
	}
	return spool, err
}

// holdsAll reports whether none of a sample's mailboxes has been deleted or moved since it was chosen.
func holdsAll(v *fsm.View, server mbox.Server, sample backendcheck.Sample) bool {
	for _, names := range sample {
		for _, name := range names {
			if e, _ := v.Get(name); e.State != mbox.Active || e.Location.Server() != server {
				return false
			}
		}
	}
	return true
}

type cachedSample struct {
	sample  backendcheck.Sample
	expires time.Time
}

// Sample returns some mailboxes that a backend or a replica should have. The caller must not change it.
func (m *Monitor) Sample(ns mbox.Namespace, server mbox.Server) backendcheck.Sample {
	v := m.host.State()
	holder := cmp.Or(v.Pair(server).Primary(), server)
	if v.Server(holder).Active == 0 {
		return nil
	}

	m.spools.mu.Lock()
	cached := m.spools.samples[holder]
	m.spools.mu.Unlock()
	began := time.Now()
	if began.Before(cached.expires) && holdsAll(v, holder, cached.sample) {
		return cached.sample
	}

	sample := backendcheck.NewSample(ns, holder, func(yield func(mbox.Entry) bool) { v.AscendAtWithoutACL(string(holder), yield) })
	m.spools.mu.Lock()
	defer m.spools.mu.Unlock()
	m.spools.samples[holder] = cachedSample{sample, began.Add(min(sampleReuse*time.Since(began), maxSampleAge))}
	return sample
}
