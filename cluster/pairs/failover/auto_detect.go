package failover

import (
	"context"
	"slices"
	"time"

	"murder/cluster/backends/health"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	// headStart is how long before the end of the wait the nodes test a backend. It covers the test of a hung one.
	headStart = 15 * time.Second
	// suspectAfter is longer than the time between two of the leader's measurements.
	suspectAfter = 3 * time.Second
	// confirmLimit is how long after the wait the leader keeps querying the nodes, before it reports that they disagree.
	confirmLimit = 5 * time.Second
	// absentAfter is when a node that sends the leader no heartbeat is no longer queried.
	absentAfter = 3 * time.Second
)

// observe adds the evidence to an outage, and reports whether the backend has failed the leader for the whole wait. The slow
// test runs once, during the wait. After it, the nodes' own probes would show a recovery.
func (a *autopilot) observe(ctx context.Context, v *fsm.View, o *decide.Outage) (due bool) {
	backend := a.Backend
	if test, closed := a.closedSpool(ctx); closed {
		o.ClosedSince = a.host.Now().Add(-time.Since(test.ClosedSince))
		ofReplica, _ := a.cfg.Backends.Health.RecentSpoolTest(ctx, a.Replica) // the plan refuses one that does not respond
		o.ReplicaClosed = a.lastClosed(ofReplica.Spool)
		return test.ClosedFor() >= o.Wait
	}

	lag := a.Facts().Lag
	testAfter := max(o.Wait-headStart, min(o.Wait, suspectAfter))
	if lag == nil || a.host.Now().Sub(lag.Measured) < testAfter {
		return false
	}
	o.Alive = new(a.liveness(ctx, backend, true, append(ignoredAgents(v, backend), a.absentNodes(o)...)...))
	if !a.awaitSilence(ctx, o, lag.Measured) {
		return false
	}

	o.CountNodes(v)
	for end := time.Now().Add(confirmLimit); ; {
		o.Witnesses = a.askWitnesses(ctx, backend, a.absentNodes(o))
		_, doubt := o.Confirmed()
		if doubt == nil || o.Alive.Greets() || time.Now().After(end) || !sleep.For(ctx, autoEvery) {
			break
		}
	}
	onlySlow := slices.ContainsFunc(o.Contacts, func(c health.Contact) bool { return c.Node == a.host.ID && c.Reached })
	return !onlySlow && a.awaitSilence(ctx, o, lag.Measured)
}

// awaitSilence returns at the end of the wait that began with a backend's last response. It returns false as soon as there is
// a later response, or the pair's setting has changed.
func (a *autopilot) awaitSilence(ctx context.Context, o *decide.Outage, responded time.Time) bool {
	for {
		v, lag := a.host.State(), a.Facts().Lag
		if lag == nil || lag.Measured.After(responded) || decide.AutoWait(v, a.Backend, a.Replica) != o.Wait || isBeingReplaced(v, a.Backend) {
			return false
		}

		left := responded.Add(o.Wait).Sub(a.host.Now())
		if left <= 0 {
			return true
		}
		if !sleep.For(ctx, min(left, autoEvery)) {
			return false
		}
	}
}

// respondedWithin runs on the leader. The plan for a large backend can take longer than its restart.
func (s *Service) respondedWithin(backend mbox.Server, period time.Duration) bool {
	lag := s.cfg.Pairs.Facts(backend).Lag
	return lag != nil && s.host.Now().Sub(lag.Measured) < period
}

func isBeingReplaced(v *fsm.View, backend mbox.Server) bool {
	return v.Fenced(backend) || pairjob.IsRunning(v, backend)
}

// absentNodes returns the nodes that a query should not wait for. A pair without a record needs every frontend's response.
func (a *autopilot) absentNodes(o *decide.Outage) (absent []string) {
	term, err := a.host.Leading()
	if err != nil || !o.Recorded {
		return nil
	}
	for n := range a.host.State().Nodes {
		if n.ID != a.host.ID && term.Silence(n.ID) > absentAfter {
			absent = append(absent, n.ID)
		}
	}
	return absent
}

// ignoredAgents returns all agents if a backend has a record. One that only they reach serves no user, and its mail is safe.
func ignoredAgents(v *fsm.View, backend mbox.Server) (agents []string) {
	for n := range v.Nodes {
		if n.Role == fsm.RoleAgent && decide.IsRecorded(v, backend) {
			agents = append(agents, n.ID)
		}
	}
	return agents
}
