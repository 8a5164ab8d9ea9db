// Package pairstatus reports each pair: as a Status, as findings and as metrics. All are derived from the replicated state and
// the supervisor's Facts.
package pairstatus

import (
	"context"
	"maps"
	"slices"

	"murder/cluster/backends"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/pairs/syncrep"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

var callStatus = service.Method[service.None, []Status]{Name: "failover-status", Access: service.AnyMember} // any node to the leader

// Config connects the service to its process.
type Config struct {
	Backends  *backends.Registry
	Pairs     *supervisor.Supervisor
	Monitor   *replication.Monitor
	FenceExec func() []string // it follows reloads
}

// Service reports the pairs on one node.
type Service struct {
	host *service.Host
	cfg  Config
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg = h, cfg
	h.Register(service.Service{Name: "pair-status", Findings: s.findings, Metrics: collector{s}, Calls: []service.Call{
		callStatus.Handle(func(context.Context, identity.Member, service.None) ([]Status, error) {
			return s.Local(), nil
		})}})
}

// Local returns what this node knows about the pairs. Only the leader has their facts.
func (s *Service) Local() []Status {
	v := s.host.State()
	jobs := pairjob.Latest(v)
	predecessors := backends.Unreplicated(v)
	names := slices.Collect(maps.Keys(predecessors))
	for b := range v.RegisteredBackends {
		if pair := v.Pair(b.Name); pair.State == fsm.PairReplica {
			names = append(names, pair.Partner)
		} else if pair.Fenced() || jobs[b.Name] != nil || b.Sync != fsm.SyncOff {
			names = append(names, b.Name)
		}
	}
	slices.Sort(names)
	list := []Status{}
	for _, name := range slices.Compact(names) {
		status, facts := Of(v, name, jobs), s.cfg.Pairs.Facts(name)
		status.Lag = facts.Lag
		status.PowersOff = facts.OnLeader && len(s.cfg.FenceExec()) > 0
		status.judgeRedundancy(v, predecessors[name], jobs)
		status.Protection, status.Acknowledged = syncrep.Describe(v, facts)
		if status.Sync != fsm.SyncOff {
			status.judgeProtection(syncrep.Check(v, facts))
		} else if status.SyncPending {
			status.explainPending(v, facts.StaysOff)
		}
		list = append(list, status)
	}
	return list
}

// FromLeader returns the leader's statuses or, if there is no leader, this node's.
func (s *Service) FromLeader(ctx context.Context) []Status {
	ctx, cancel := context.WithTimeout(ctx, 3*service.CallTimeout)
	defer cancel()
	list, err := callStatus.Leader(ctx, s.host, nil)
	if err != nil {
		return s.Local()
	}
	return list
}

// OfLeader is zero for a backend that the leader does not list.
func (s *Service) OfLeader(ctx context.Context, backend mbox.Server) Status {
	for _, status := range s.FromLeader(ctx) {
		if status.Backend == string(backend) {
			return status
		}
	}
	return Status{}
}

// LagOf returns the leader's measurement of a backend's replica, or nil.
func (s *Service) LagOf(ctx context.Context, backend mbox.Server) *supervisor.Lag {
	return s.OfLeader(ctx, backend).Lag
}

// Ping makes a call that the nodes of every release serve.
func (s *Service) Ping(ctx context.Context, n fsm.Node) error {
	_, err := callStatus.Call(ctx, s.host, n, nil)
	return err
}

// CheckReplication tests the pair that a server belongs to, if there is one, for murderctl backend check.
func (s *Service) CheckReplication(ctx context.Context, server mbox.Server) []backendcheck.Result {
	return s.cfg.Monitor.Check(ctx, server, s.LagOf)
}
