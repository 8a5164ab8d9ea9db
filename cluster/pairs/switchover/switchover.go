// Package switchover swaps a running backend with its replica, for maintenance.
//
// A job compares the two servers while users work (compare.go), and adds what replication leaves out (complete.go). It then holds
// the users at every frontend (hold.go), waits until the replica has the last changes, and commits one fsm.SwitchOver (job.go).
// Until that commit, any failure only releases the users.
// The old server keeps its mail and becomes the replica, so the same command swaps back.
package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/backends/mtawait"
	"murder/cluster/pairs/pairoptions"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/locate"
	"murder/internal/mbox"
)

const (
	kind = "switch-over"
	// readyLimit is for the logins with which a plan tests both servers: three of its own, and then three of each frontend.
	readyLimit = 6 * backend.LoginLimit
	// writeProbe exists on the replica for a moment.
	writeProbe mbox.Name = cyrussync.ProbePrefix + "switch"
)

// Config connects the service to its node.
type Config struct {
	Backends  *backends.Registry
	Jobs      *jobs.Runner
	Relay     *relay.Service
	Occupants locate.Occupants
	Socketmap bool // this node may tell an MTA where to deliver
	MTAWait   *mtawait.Service
}

// Service is one node's part in switchovers.
type Service struct {
	host  *service.Host
	cfg   Config
	admin backends.Admin
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin = h, cfg, cfg.Backends.Admin(backends.ReachInService)
	h.Register(service.Service{Name: "switchover", Findings: s.findings, Calls: []service.Call{
		callReady.Handle(s.ready),
		callHold.Handle(s.confirmHold),
		callWait.Handle(s.remainingWait),
	}})
	cfg.Jobs.Handle(kind, jobs.Kind{Run: s.run, Abort: s.abort, Inspect: "murderctl backend replica list # job"})
}

// Request asks for the plan of a switchover, starts it, or cancels it.
type Request struct {
	Backend string `json:"backend"`
	Now     bool   `json:"now,omitempty"`    // do not wait for move.settle
	Apply   bool   `json:"apply,omitempty"`  // otherwise only the plan is returned
	Cancel  bool   `json:"cancel,omitempty"` // stop the backend's switchover, unless it has switched already
	By      string `json:"by,omitempty"`
	// Zone records that this switchover helps to empty that zone, so that the zone's return reverses it.
	Zone string `json:"zone,omitempty"`
}

// Report is the plan of a switchover. Once it is started, Status.Job is not 0.
type Report struct {
	Status
	Plan    string `json:"plan"`
	Applied bool   `json:"applied"`
}

// The endpoints of Routes.
var (
	List = admin.Endpoint[admin.None, []Status]{Method: "GET", Path: "/v1/backends/switch-over", Access: admin.AccessRead,
		Summary: "List the latest switchover of each backend."}
	Swap = admin.Endpoint[Request, Report]{Method: "POST", Path: "/v1/backends/switch-over", Access: admin.AccessAdmin, Timeout: 2 * readyLimit, Event: "asked to switch over",
		Summary: "Plan, start or cancel the swap of a backend with its replica. On a coordinator."}
)

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		List.Handle(func(ctx context.Context, _ admin.None) ([]Status, error) {
			if !s.host.Member() {
				return nil, service.ErrNotMember
			}
			list := Latest(s.host.State())
			for i := range list {
				list[i].StartsAt = s.startOf(ctx, list[i].Job)
			}
			return list, nil
		}),
		Swap.Handle(s.serve),
	}
}

func (s *Service) serve(ctx context.Context, req Request) (Report, error) {
	v, from, err := s.admin.Find(ctx, backends.Operation{Name: "switchovers"}, req.Backend)
	if err != nil {
		return Report{}, err
	}
	open, isOpen := v.SwitchoverOf(from)
	facts := openFacts{Switchover: open, settling: settling(v, open.ID.Job), switched: switched(v, open)}
	if isOpen && !facts.replacedBy(from, req) {
		return s.serveOpen(ctx, v, facts, from, req)
	} else if req.Cancel {
		return Report{}, outcome.Refuse("%s is not being switched over", from)
	}
	to, err := Target(v, from)
	if err != nil {
		return Report{}, err
	}
	if b, _ := v.Backend(from); req.Zone != "" && req.Zone != b.Zone {
		return Report{}, outcome.Refuse("%s is not in the zone %.80q: see murderctl backend list", from, req.Zone)
	}
	if err := s.checkSpools(ctx, from, to); err != nil {
		return Report{}, outcome.Refuse("nothing was done: %v", err)
	}
	socketmap, err := s.checkReady(ctx, from, to)
	if err != nil {
		return Report{}, outcome.Refuse("nothing was done: %v", err)
	}
	var wait mtawait.Wait
	if socketmap && !req.Now {
		wait = s.cfg.MTAWait.Needed(ctx)
	}
	r := Report{Status: Status{Backend: string(from), Replica: string(to), Mailboxes: v.Server(from).Active}}
	r.Plan = describe(r.Status, wait)
	// Only a warning, because a refused sync_client of Cyrus 3.2 waits for minutes.
	if !replication.Standby(ctx, s.host, &s.admin, to) {
		r.Plan += fmt.Sprintf("\nWARNING: no sync_client of %s has logged in lately, so its users may get no replica: run murderctl backend check %s.", to, from)
	}
	for _, f := range pairoptions.Compare(ctx, s.host, from, to) {
		r.Plan += fmt.Sprintf("\nWARNING: %s: %s. See murderctl doctor.", from, f.Detail)
	}
	if !req.Apply {
		return r, nil
	}

	if isOpen {
		req.Zone = cmp.Or(req.Zone, statusOf(v, open.ID.Job).Zone)
		if err := s.withdraw(ctx, open); err != nil {
			return Report{}, err
		}
	}
	item := fsm.SwitchoverItem(from, to)
	item.Size = uint64(r.Mailboxes)
	spec := fsm.JobSpec{Kind: kind, Title: "backend switch-over " + string(from), By: req.By, Params: req.Zone,
		Limits: fsm.JobLimits{Attempts: maxWorkers, Delay: uint64(wait.For.Milliseconds())}}
	id, err := s.cfg.Jobs.Submit(ctx, spec, []fsm.ItemSpec{item})
	if err != nil {
		return Report{}, err
	}
	r.Status, r.Applied = statusOf(s.host.State(), id), true
	r.StartsAt = s.startOf(ctx, id)
	return r, nil
}

// serveOpen responds for a server that is in a switchover already. Repeating the command follows that one.
func (s *Service) serveOpen(ctx context.Context, v *fsm.View, open openFacts, named mbox.Server, req Request) (Report, error) {
	r := Report{Status: statusOf(v, open.ID.Job), Plan: fmt.Sprintf("%s is already being switched over to %s.", open.From, open.To)}
	r.StartsAt = s.startOf(ctx, r.Job)
	if err := open.check(named, req); err != nil || !req.Cancel {
		return r, err
	}

	r.Applied = true
	return r, s.cfg.Jobs.Abort(ctx, open.ID.Job)
}

// checkReady tests that the replica can serve users. It reports whether any frontend serves the socketmap.
func (s *Service) checkReady(ctx context.Context, from, to mbox.Server) (socketmap bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, readyLimit)
	defer cancel()
	p, err := s.dial(ctx, from, to)
	if err != nil {
		return false, err
	}
	defer p.close()
	if s.host.State().SyncMode(from) != fsm.SyncOff {
		if err := p.replica.CheckBarrierRelease(ctx); errors.Is(err, cyrusadmin.ErrNoBarriers) { // a lost connection fails below
			return false, fmt.Errorf("%w. Upgrade Cyrus there; if a lost disk may cost the latest mail, run murderctl backend replica sync %s off instead", err, from)
		}
	}
	active, activeErr := p.backend.Version(ctx)
	replica, replicaErr := p.replica.Version(ctx)
	if err := cmp.Or(activeErr, replicaErr, checkSeries(from, to, active, replica)); err != nil {
		return false, err
	}
	if err := backends.CheckWritable(ctx, p.replica, writeProbe); err != nil {
		return false, fmt.Errorf("%s: %w", to, err)
	}
	if err := s.checkFiles(ctx, to); err != nil {
		return false, err
	}
	if err := s.cfg.Relay.TryLogin(ctx, from); err != nil {
		return false, fmt.Errorf("%s could not become the replica: %w; run murderctl backend check %[1]s", from, err)
	}
	socketmaps, err := askFrontends(ctx, s.host, callReady, call{Server: to})
	return slices.Contains(socketmaps, true), err
}

func describe(s Status, wait mtawait.Wait) string {
	plan := fmt.Sprintf("%s will switch from %s to %s, after both servers have been compared.\n"+
		"What cyr_expire or ipurge has expunged on either server is then expunged on both.\n"+
		"Logins and deliveries wait for a few seconds. %[2]s then becomes the replica.\n", admin.Count(s.Mailboxes, "mailbox"), s.Backend, s.Replica)
	if wait.For > 0 {
		plan += "It starts " + wait.Explain() + ".\n"
	}
	return plan + fmt.Sprintf("First redirect any MTA or Cyrus frontend that connects to %s by itself: the cluster cannot make those wait.", s.Backend)
}
