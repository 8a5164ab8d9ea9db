// Package failover replaces a dead Cyrus backend with its replica, on an operator's command or automatically (auto.go).
// It also declares replicas, and sets their mode (sync.go, sync_default.go).
//
// The site runs Cyrus's own replication. The leader measures how far each replica is behind (package replication). A failover is
// planned first (plan.go). Its job (job.go) fences the backend, makes sure that it is off, repeats on the replica the renames and
// deletions that it has missed (align.go), and points the map there (takeover.go), beginning with the users who are waiting
// (waiting.go, queue.go). Package decide has the decisions, and package recovery the return that follows. fsm/failover.go has the
// rules that hold on every node.
package failover

import (
	"context"
	"sync"
	"sync/atomic"

	"murder/cluster/backends"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/pairs/syncrep"
	"murder/cluster/service"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/mbox"
)

// maxNamed is how many mailboxes a plan lists.
const maxNamed = 20

// Config connects the service to its process. Its functions follow reloads.
type Config struct {
	Backends  *backends.Registry
	Jobs      *jobs.Runner
	FenceExec func() []string
	Relay     *relay.Service
	Sync      *syncrep.Service
	Pairs     *supervisor.Supervisor
	Monitor   *replication.Monitor
	Status    *pairstatus.Service
}

// Service is one node's part in failovers.
type Service struct {
	host  *service.Host
	cfg   Config
	admin backends.Admin

	queues  sync.Map // the *userQueue of each backend whose takeover runs here
	waiters sync.Map // the *waiters of each backend
	// closed has each replica's time for decide.Outage.ReplicaClosed. It outlasts a term, as the backend's spool tests do.
	closed sync.Map

	restart atomic.Pointer[plannedRestart] // on an agent
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin = h, cfg, cfg.Backends.Admin(backends.ReachFenced)
	h.Register(service.Service{Name: "failover", Calls: []service.Call{
		callReady.Handle(s.tryReplica),
		callWaiting.Handle(s.serveWaiting),
		callRestarting.Handle(s.restartTimeLeft),
	}})
	s.registerAuto()
	s.registerDefaultSync()
	pairjob.Handle(h, cfg.Jobs, pairjob.KindFailover, s.failOver)
}

// find returns the latest state and a backend's name in it, or why this node cannot work on it.
func (s *Service) find(ctx context.Context, typed string) (*fsm.View, mbox.Server, error) {
	return s.admin.Find(ctx, backends.Operation{Name: "replicas and failover"}, typed)
}

// submit starts the job of a plan, and adds it to the report.
func (s *Service) submit(ctx context.Context, r Report, kind string, p pairjob.Params, by string) (Report, error) {
	if err := pairjob.Submit(ctx, s.host, s.cfg.Jobs, kind, p, by); err != nil {
		return Report{}, err
	}
	v := s.host.State()
	r.Status, r.Applied = pairstatus.Of(v, p.Backend, pairjob.Latest(v)), true
	return r, nil
}
