package replication

import (
	"context"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// busyWindow is how old the activity behind relay.Observation.Busy can be.
const busyWindow = 10 * time.Second

// progress is a watcher's record of the signs that replication works. has_stopped.go judges them.
type progress struct {
	awaited      time.Time // since when markers are awaited from servers that both respond
	active       time.Time // when a relay or the comparison last saw other changes arrive
	compared     time.Time // when the comparison last read both servers
	seen         relay.Observation
	agentDown    bool
	replicaAgent string               // see evidence
	lost         map[string]time.Time // since when each relay has not responded
}

// newProgress counts part of the delay that the previous leader has stored, so that an election hides a stop only briefly.
func newProgress(stored Point, now time.Time) progress {
	if stored.Time.IsZero() || stored.Diverged {
		return progress{awaited: now}
	}
	delay := max(stored.Seen.Sub(stored.Time)-idleEvery, 0)
	return progress{awaited: now.Add(-min(delay, stoppedAfter-stalledAfter))}
}

func (p *progress) record(seen relay.Observation, agentDown bool, now time.Time) {
	p.seen, p.agentDown = seen, agentDown
	if at := now.Add(-busyWindow); seen.Busy && at.After(p.active) {
		p.active = at
	}

	lost := map[string]time.Time{}
	for _, node := range seen.Unreachable {
		lost[node] = now
		if since, ok := p.lost[node]; ok {
			lost[node] = since
		}
	}
	p.lost = lost
}

func (p *progress) evidence(direct bool, now time.Time) evidence {
	e := evidence{late: now.Sub(p.awaited), seen: p.seen, agentDown: p.agentDown, replicaAgent: p.replicaAgent, direct: direct}
	if direct { // only the comparison sees its progress, and on a large backend the rounds are far apart
		now = p.compared
	}
	e.idle = min(now.Sub(p.awaited), now.Sub(p.active))
	return e
}

// survived reports whether markers that were written after a relay was lost have arrived, and still do.
func (p *progress) survived(node string, marked, now time.Time) bool {
	since, lost := p.lost[node]
	return lost && marked.After(since) && now.Sub(marked) <= stalledAfter
}

func (w *watcher) watchProgress(ctx context.Context) {
	for pause := time.Duration(0); sleep.For(ctx, pause); pause = roundEvery {
		seen := w.observe(ctx, w.backend)
		agentDown := w.stalled() && w.agentDown(ctx, seen.Agent)
		replicaAgent := w.unresponsiveReplicaAgent(ctx, seen)

		w.mu.Lock()
		now := w.host.Now()
		w.progress.record(seen, agentDown, now)
		w.progress.replicaAgent = replicaAgent
		if w.paused() || w.lag.BackendError != "" || w.lag.ReplicaError != "" { // Cyrus gets time to reconnect afterwards
			w.progress.awaited = now
		}
		w.unlockAndReport()
	}
}

// observe waits for all relays.
func (m *Monitor) observe(ctx context.Context, backend mbox.Server) relay.Observation {
	return relay.Observe(ctx, m.host, backend, func(relay.Observation) bool { return false })
}

func (m *Monitor) agentDown(ctx context.Context, id string) bool {
	agent, ok := m.host.State().Node(id)
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()
	return m.cfg.Ping(ctx, agent) != nil
}

// unresponsiveReplicaAgent returns the replica's agent if that can explain why a connected Cyrus makes no progress.
func (w *watcher) unresponsiveReplicaAgent(ctx context.Context, seen relay.Observation) string {
	if !w.stalled() || seen.Sessions == 0 {
		return ""
	}

	v := w.host.State()
	for n := range v.Nodes {
		if n.Limited() && v.WritesFor(n.ID, w.replica) && !v.WritesFor(n.ID, w.backend) && w.agentDown(ctx, n.ID) {
			return n.ID
		}
	}
	return ""
}

// judgeProgress adds to a measurement whether replication has stopped. The caller holds the lock.
func (w *watcher) judgeProgress(l *supervisor.Lag) {
	e := w.progress.evidence(l.Route == RouteDirect || bypassesRelays(w.point), w.host.Now())
	l.Agentless = l.Route == RouteRelay && e.seen.Relay != "" && e.seen.Agent == ""

	if l.Restored && !w.paused() && l.Responds() && !e.direct {
		l.Stopped = relay.ErrRestored.Error()
		return
	}

	c := e.stopped()
	if c == notStopped || w.paused() || l.BackendError != "" || l.ReplicaError != "" {
		return
	}
	l.RelayError, l.Stuck = e.seen.Refusal, e.seen.Stuck
	why, next := e.explain(c, string(w.backend))
	if l.BackendSpool.Reason != "" {
		why, next = l.BackendSpool.Reason, remedyOf("backend-spool", admin.Do(l.BackendSpool.Remedy))
	} else if l.SpoolError != "" {
		why, next = "the replica's spool is failing", remedyOf("replica-spool", admin.Do(l.SpoolRemedy))
	}
	l.Stopped, l.Remedy = why, &next
}

func bypassesRelays(p Point) bool { return !p.Time.IsZero() && !p.Relayed }

// describe names, on the leader, the lost coordinators without which every pair is known to replicate.
func (m *Monitor) describe(status *admin.NodeStatus) {
	watchers := slices.Collect(m.watchers.All)
	if len(watchers) == 0 {
		return
	}

	nodes := coordinatorIDs(m.host.State())
	for _, w := range watchers {
		w.mu.Lock()
		nodes = slices.DeleteFunc(nodes, func(node string) bool { return !w.progress.survived(node, w.marked, m.host.Now()) })
		w.mu.Unlock()
	}
	status.ReplicatingWithout = nodes
}

func coordinatorIDs(v *fsm.View) (ids []string) {
	for n := range v.Nodes {
		if n.Role == fsm.RoleCoordinator {
			ids = append(ids, n.ID)
		}
	}
	return ids
}
