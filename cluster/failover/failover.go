// Package failover replaces a dead Cyrus backend with its replica, on an operator's command and never automatically.
//
// The site runs Cyrus's own replication. The leader measures how far each replica is behind (lag.go). A failover
// (switch.go) fences the backend, makes sure that it is off, and points the map to the replica. A return (return.go) lets
// the old backend start without serving anything, and recovers the mail that was never replicated. Both are jobs, so they
// survive the loss of a coordinator. fsm/failover.go has the rules that hold on every node.
package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"murder/cluster/commit"
	"murder/cluster/identity"
	"murder/cluster/jobs"
	"murder/cluster/migration"
	"murder/cluster/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	kindFailover = "fail-over"
	kindReturn   = "return"

	callStatus = "failover-status" // any node to the leader
	callActive = "failover-active" // the leader to all nodes

	dialLimit = 10 * time.Second
	// retryDelay is the time between two attempts of a job that waits for a backend.
	retryDelay = 2 * time.Second
	// maxNamed is how many mailboxes a plan or a status lists.
	maxNamed = 20
)

// Node is what the service needs in addition to its service.Host. Its functions follow reloads.
type Node struct {
	Jobs   *jobs.Runner
	Write  func(context.Context, []mbox.Write) ([]mbox.Verdict, error)
	Dialer func() cyrusadmin.Dialer
	// Named are the backends that an operator has registered or configured.
	Named     func() []mbox.Server
	FenceExec func() []string
	// Active returns the users who have logged in or received mail at this node since a time.
	Active func(since time.Time) []mbox.UserID
}

// Service is one node's part in failovers. Call Register, then Attach.
type Service struct {
	host     *service.Host
	node     atomic.Pointer[Node]
	attached chan struct{}
	monitor  atomic.Pointer[monitor] // nil unless this node leads
	lastPoll atomic.Pointer[poll]
}

// Register adds the service to a node that is being opened. It returns the job kinds that the node's runner must have.
func (s *Service) Register(h *service.Host) map[string]jobs.Kind {
	s.host, s.attached = h, make(chan struct{})
	h.Register(service.Service{Name: "failover", Lead: s.lead, Findings: s.findings, Metrics: collector{s}, Calls: []service.Call{
		service.Handle(callStatus, service.AnyMember, func(context.Context, identity.Member, service.None) ([]Status, error) {
			return s.statuses(), nil
		}),
		service.Handle(callActive, service.Coordinators, func(_ context.Context, _ identity.Member, p poll) ([]mbox.UserID, error) {
			return s.polled(p), nil
		}),
	}})
	const inspect = "murderctl backend replica list # job"
	return map[string]jobs.Kind{
		kindFailover: {Run: s.handler(s.failOver), Inspect: inspect},
		kindReturn:   {Run: s.handler(s.recover), Inspect: inspect},
	}
}

// Attach starts the service once its node is open.
func (s *Service) Attach(node func(*service.Host) Node) {
	n := node(s.host)
	s.node.Store(&n)
	close(s.attached)
}

func (s *Service) awaitAttached(ctx context.Context) error {
	select {
	case <-s.attached:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// params are those of either job. Each has a single item.
type params struct {
	Backend mbox.Server `json:"backend"`
	Replica mbox.Server `json:"replica,omitempty"`
	IsOff   bool        `json:"is_off,omitempty"`
	Discard bool        `json:"discard,omitempty"`
}

// itemName is the same for both jobs, so that they exclude each other. No move has a name with "*".
func itemName(server mbox.Server) string { return string(server) + "/*" }

func (s *Service) handler(run func(context.Context, *jobs.Task, params) error) func(context.Context, *jobs.Task) error {
	return func(ctx context.Context, t *jobs.Task) error {
		var p params
		if err := json.Unmarshal([]byte(t.Job.Params), &p); err != nil {
			return jobs.Permanent(err)
		}
		if err := s.awaitAttached(ctx); err != nil {
			return err
		}
		return run(ctx, t, p)
	}
}

// submit starts a job in place of the backend's unfinished one, if there is any.
func (s *Service) submit(ctx context.Context, kind string, p params, by string) (Status, error) {
	runner, name := s.node.Load().Jobs, itemName(p.Backend)
	if it, open := s.host.State().OpenJobItem(name); open {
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
	if _, err := runner.Submit(ctx, spec, []fsm.ItemSpec{{Name: name}}); err != nil {
		return Status{}, err
	}
	v := s.host.State()
	return statusOf(v, p.Backend, latestJobs(v)), nil
}

// find returns the latest state and a backend's record in it, or why this node cannot work on it.
func (s *Service) find(ctx context.Context, typed string) (*fsm.View, fsm.Backend, error) {
	switch {
	case !s.host.Member() || s.node.Load() == nil:
		return nil, fsm.Backend{}, service.ErrNotMember
	case s.host.Role != identity.Coordinator:
		return nil, fsm.Backend{}, outcome.Refuse("node %s is a %s: run the command on a coordinator", s.host.ID, s.host.Role)
	}
	if _, err := s.host.Barrier(ctx); err != nil {
		return nil, fsm.Backend{}, err
	}
	v, named := s.host.State(), s.node.Load().Named()
	i := slices.Index(named, mbox.Server(typed))
	if i < 0 { // host names are not case-sensitive
		i = slices.IndexFunc(named, func(name mbox.Server) bool { return strings.EqualFold(string(name), strings.TrimSpace(typed)) })
	}
	switch {
	case !v.Enabled(fsm.FailOver{}):
		return nil, fsm.Backend{}, outcome.Refuse("replicas and failover need cluster version 4: upgrade all nodes, then run murderctl cluster finalize")
	case migration.PhaseOf(v).Decides():
		return nil, fsm.Backend{}, outcome.Refuse("the old MUPDATE master knows no replicas or fences: finish the migration first")
	case i < 0:
		return nil, fsm.Backend{}, outcome.Refuse("%.80q is not a registered backend: see murderctl backend list, and murderctl backend add", typed)
	}
	return v, recordOf(v, named[i]), nil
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

// replicaOf returns the declared replica of a backend, or "".
func replicaOf(v *fsm.View, primary mbox.Server) mbox.Server {
	for b := range v.RegisteredBackends {
		if b.ReplicaOf == primary {
			return b.Name
		}
	}
	return ""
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

// dialer logs in to backends as their administrator, also to fenced ones.
type dialer struct{ *Service }

func (d dialer) Dial(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	n := d.node.Load()
	// Any frontend can put a host name into the map, and must not get the administrator's password that way.
	if !slices.Contains(n.Named(), server) {
		return nil, fmt.Errorf("%s is not registered: see murderctl backend add", server)
	}
	admin := n.Dialer()
	settings := admin.Settings
	admin.Settings = func(server mbox.Server) (backend.Settings, error) {
		set, err := settings(server)
		set.Fenced = false
		return set, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialLimit)
	defer cancel()
	c, err := admin.Dial(ctx, server)
	if err != nil {
		return nil, err
	}
	// A service address may have been moved to the replica, whose mailboxes would then be discarded as copies.
	if got := c.Servername(); got != "" && d.host.State().CurrentName(got) != server {
		c.Close()
		return nil, fmt.Errorf("the server at the address of %s has the servername %s", server, got)
	}
	return c, nil
}

// listing is what a backend has.
type listing struct {
	cyrusadmin.Naming
	names map[mbox.Extern]cyrusadmin.Presence
}

func (s *Service) list(ctx context.Context, server mbox.Server) (l listing, err error) {
	c, err := dialer{s}.Dial(ctx, server)
	if err != nil {
		return l, err
	}
	defer c.Close()
	if l.Naming, err = c.Naming(ctx); err == nil {
		l.names, err = c.List(ctx, l.Naming)
	}
	return l, err
}

func (l listing) has(name mbox.Name) bool { return l.names[l.External(name)] == cyrusadmin.Present }

// write applies conditional writes. One that is refused has been overtaken, and is no error.
func (s *Service) write(ctx context.Context, kind mbox.Kind, records []mbox.Entry) error {
	by := mbox.Session{ID: mbox.RepairSession + s.host.ID, Identity: "failover", Peer: s.host.ID}
	for batch := range slices.Chunk(records, commit.MaxUnit) {
		writes := make([]mbox.Write, len(batch))
		for i, e := range batch {
			writes[i] = mbox.Write{Kind: kind, Name: e.Name, IfIndex: e.Index, By: by}
		}
		if _, err := s.node.Load().Write(ctx, writes); err != nil {
			return err
		}
	}
	return nil
}
