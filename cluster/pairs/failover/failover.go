// Package failover replaces a dead Cyrus backend with its replica, on an operator's command or automatically (auto.go).
//
// The site runs Cyrus's own replication. The leader measures how far each replica is behind (package replication). A failover
// (job.go) fences the backend, makes sure that it is off, repeats on the replica the renames and deletions that it
// has missed (align.go), and points the map there (takeover.go, journal.go), beginning with the users who are waiting
// (waiting.go, queue.go). A return (return.go) lets
// the old backend start without serving anything, and recovers the mail that was never replicated. Both are jobs, so they
// survive the loss of a coordinator. rules.go decides what the state of a pair allows, and transitions.go changes that state.
// fsm/failover.go has the rules that hold on every node.
package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"murder/cluster/backends"
	"murder/cluster/consensus/commit"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/syncrep"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	kindFailover = "fail-over"
	kindReturn   = "return"

	callStatus = "failover-status" // any node to the leader

	// retryDelay is the time between two attempts of a job that waits for a backend.
	retryDelay = 2 * time.Second
	// maxNamed is how many mailboxes a plan or a status lists.
	maxNamed = 20
)

// Config connects the service to its process. Its functions follow reloads.
type Config struct {
	Backends  *backends.Registry
	Jobs      *jobs.Runner
	FenceExec func() []string
	Relay     *relay.Service
	Sync      *syncrep.Service
}

// Service is one node's part in failovers.
type Service struct {
	host    *service.Host
	cfg     Config
	admin   backends.Admin
	monitor replication.Monitor

	// transferring has a *sync.Mutex for each server with journals. A late transfer would lower the positions that a return has advanced.
	transferring sync.Map

	queues  sync.Map // the *userQueue of each backend whose takeover runs here
	waiters sync.Map // the *waiters of each backend
	kept    keptLists
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin = h, cfg, cfg.Backends.Admin(backends.ReachFenced)
	h.Register(service.Service{Name: "failover", Findings: s.findings, Metrics: collector{s}, Calls: []service.Call{
		service.Handle(callStatus, service.AnyMember, func(context.Context, identity.Member, service.None) ([]Status, error) {
			return s.statuses(), nil
		}),
		service.Handle(callReady, service.Coordinators, s.tryReplica),
		service.Handle(callWaiting, service.Frontends, s.serveWaiting),
		service.Handle(callKept, service.Coordinators, s.kept.serve),
	}})
	h.Register(service.Service{Name: "failover-journal", Lead: s.transferJournals})
	s.monitor.Register(h, replication.Config{Backends: cfg.Backends, Relay: cfg.Relay, Ping: callStatus, LeaderLag: s.lagOf})
	s.registerAuto()
	const inspect = "murderctl backend replica list # job"
	cfg.Jobs.Handle(kindFailover, jobs.Kind{Run: s.handler(s.failOver), Inspect: inspect})
	cfg.Jobs.Handle(kindReturn, jobs.Kind{Run: s.handler(s.recover), Inspect: inspect})
}

// params are those of either job. Each has a single item.
type params struct {
	Backend   mbox.Server `json:"backend"`
	Replica   mbox.Server `json:"replica,omitempty"`
	IsOff     bool        `json:"is_off,omitempty"`
	Discard   bool        `json:"discard,omitempty"`
	Rejoin    bool        `json:"rejoin,omitempty"`
	Restore   bool        `json:"restore,omitempty"`
	SpoolLost bool        `json:"spool_lost,omitempty"`
	Automatic bool        `json:"automatic,omitempty"`
}

// itemName is the same for both jobs, so that they exclude each other. No move has a name with "*".
func itemName(server mbox.Server) string { return string(server) + "/*" }

// submitted is false for a job whose submission was interrupted, as by the loss of its coordinator. It never runs.
func submitted(j fsm.Job) bool { return j.State != fsm.JobDraft && j.State != fsm.JobRemoved }

func hasRunningJob(v *fsm.View, server mbox.Server) bool {
	item, open := v.OpenJobItem(itemName(server))
	job, _ := v.Job(item.ID.Job)
	return open && submitted(job) && item.State != fsm.ItemFailed
}

func (s *Service) handler(run func(context.Context, *jobs.Task, params) error) func(context.Context, *jobs.Task) error {
	return func(ctx context.Context, t *jobs.Task) error {
		var p params
		if err := json.Unmarshal([]byte(t.Job.Params), &p); err != nil {
			return jobs.Permanent(err)
		}
		return s.runReplaceable(ctx, t, func(ctx context.Context) error { return run(ctx, t, p) })
	}
}

// submit starts a job in place of the backend's unfinished one, if there is any.
func (s *Service) submit(ctx context.Context, kind string, p params, by string) (Status, error) {
	runner, name := s.cfg.Jobs, itemName(p.Backend)
	if it, open := s.host.State().OpenJobItem(name); open {
		if p.Automatic && hasRunningJob(s.host.State(), p.Backend) {
			return Status{}, fmt.Errorf("a job for %s is running", p.Backend)
		}
		if err := runner.Abort(ctx, it.ID.Job); err != nil {
			return Status{}, err
		}
	}
	for changed := s.host.Changed(); ; changed = s.host.Changed() {
		if _, open := s.host.State().OpenJobItem(name); !open {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return Status{}, fmt.Errorf("waiting for the previous job of %s to stop: %w", p.Backend, ctx.Err())
		}
	}
	data, err := json.Marshal(p)
	if err != nil {
		return Status{}, err
	}
	s.host.Log.Warn("backend "+kind+" requested", "backend", p.Backend, "by", by)
	spec := fsm.JobSpec{Kind: kind, Title: "backend " + kind + " " + string(p.Backend), By: by, Params: string(data)}
	spec.Limits.Parallel = fsm.MaxJobParallel // the limit is for all jobs of a kind, and pairs must not wait for each other
	if _, err := runner.Submit(ctx, spec, []fsm.ItemSpec{{Name: name}}); err != nil {
		return Status{}, err
	}
	v := s.host.State()
	return statusOf(v, p.Backend, latestJobs(v)), nil
}

// find returns the latest state and a backend's record in it, or why this node cannot work on it.
func (s *Service) find(ctx context.Context, typed string) (*fsm.View, fsm.Backend, error) {
	v, name, err := s.admin.Find(ctx, backends.Operation{Name: "replicas and failover"}, typed)
	if err != nil {
		return nil, fsm.Backend{}, err
	}
	return v, recordOf(v, name), nil
}

// recordOf returns a backend's record, or a new one.
func recordOf(v *fsm.View, name mbox.Server) fsm.Backend {
	b, _ := v.Backend(name)
	b.Name = name
	return b
}

// update changes a backend's record. Logins and the leader write it too.
func (s *Service) update(ctx context.Context, name mbox.Server, change func(*fsm.Backend)) error {
	for {
		b := recordOf(s.host.State(), name)
		change(&b)
		err := s.host.Propose(ctx, fsm.PutBackend{Backend: b})
		if refused, ok := errors.AsType[*commit.RefusedError](err); !ok || refused.Refusal != fsm.RefusedChanged {
			return err
		}
	}
}

// recordsAt returns the mailboxes that the map has on a backend, including those in transfer, in mbox.OrderDB.
func recordsAt(v *fsm.View, server mbox.Server) (list []mbox.Entry) {
	if n, _ := v.Count(server); n == 0 {
		return nil
	}
	v.AscendAt(string(server), func(e mbox.Entry) bool {
		if e.Location.Server() == server && (e.State == mbox.Active || e.Transfer) {
			list = append(list, e)
		}
		return true
	})
	return list
}

// listing is what a backend has.
type listing struct {
	cyrusadmin.Naming
	names map[mbox.Extern]cyrusadmin.Presence
}

func (s *Service) list(ctx context.Context, server mbox.Server) (l listing, err error) {
	c, err := s.admin.Dial(ctx, server)
	if err != nil {
		return l, err
	}
	defer c.Close()
	if l.Naming, err = c.Naming(ctx); err == nil {
		l.names, err = c.List(ctx, l.Naming)
	}
	return l, err
}

// write applies conditional writes. One that is refused has been overtaken, and is no error.
func (s *Service) write(ctx context.Context, kind mbox.Kind, records []mbox.Entry) error {
	by := mbox.Session{ID: mbox.RepairSession + s.host.ID, Identity: "failover", Peer: s.host.ID}
	for batch := range slices.Chunk(records, commit.MaxUnit) {
		writes := make([]mbox.Write, len(batch))
		for i, e := range batch {
			writes[i] = mbox.Write{Kind: kind, Name: e.Name, IfIndex: e.Index, By: by}
		}
		if _, err := s.host.Write(ctx, writes); err != nil {
			return err
		}
	}
	return nil
}
