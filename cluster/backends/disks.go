package backends

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/hostcall"
	"murder/internal/mbox"
)

var callDisks = service.Method[bool, hostcall.DiskState]{Name: "cyrus-disks", Access: service.Coordinators, Waiting: true}

const (
	pollDisks = 3 * time.Second
	// flushLimit also outlasts systemd's restart of sync-watch. After that, the host counts as one without the service.
	flushLimit = time.Minute
	// attributeFlush of an agent names its server, if that needs flushes. It is for a coordinator that starts while the agent is down.
	attributeFlush = "flush"
)

// Disks lets a coordinator flush a server's file systems, through its agent and sync-watch, from cluster version 8 on.
// A server that has never reported is not flushed, and doctor says so.
type Disks struct {
	SyncWatch hostcall.Client // set before an agent starts

	host    *service.Host
	polled  chan struct{} // closed after the first round
	mu      sync.Mutex
	reports map[string]diskReport // by agent; one that is down keeps its last
}

type diskReport struct {
	hostcall.DiskState
	agent  fsm.Node
	at     time.Time
	absent time.Time // since when flushes have found no sync-watch, or zero
}

func newDisks(h *service.Host) *Disks {
	d := &Disks{host: h, polled: make(chan struct{}), reports: map[string]diskReport{}}
	h.Register(service.Service{Name: "disks", Run: d.poll, Findings: d.findings,
		Calls: []service.Call{callDisks.Handle(d.serve)}})
	return d
}

// serve returns zero on a host without sync-watch.
func (d *Disks) serve(ctx context.Context, _ identity.Member, flush bool) (hostcall.DiskState, error) {
	state, err := hostcall.Disks.Call(ctx, d.SyncWatch, flush)
	if errors.Is(err, hostcall.ErrUnavailable) {
		return state, nil
	}
	return state, err
}

func (d *Disks) poll(ctx context.Context) {
	ready := sync.OnceFunc(func() { close(d.polled) })
	defer ready()
	for d.host.Role == identity.Coordinator && ctx.Err() == nil {
		changed, v := d.host.Changed(), d.host.State()
		if v.ClusterVersion() >= fsm.Version8 {
			var calls sync.WaitGroup
			for n := range v.Nodes {
				if n.Role == fsm.RoleAgent {
					calls.Go(func() { d.refresh(ctx, n) })
				}
			}
			calls.Wait()
			ready()
			changed = nil
		}

		select {
		case <-changed:
		case <-time.After(pollDisks):
		case <-ctx.Done():
		}
	}
}

func (d *Disks) refresh(ctx context.Context, agent fsm.Node) {
	ctx, cancel := context.WithTimeout(ctx, pollDisks)
	defer cancel()
	state, err := d.ask(ctx, agent, false, pollDisks)
	if !state.NeedsFlush {
		state.Server = ""
	}

	stored := agent.Attributes[attributeFlush]
	if err == nil && state.Server != stored {
		_ = d.host.Propose(ctx, fsm.SetNodeAttribute{ID: agent.ID, Key: attributeFlush, Value: state.Server}) // the next round retries
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.reports[agent.ID]; !known && stored != "" && !errors.Is(err, hostcall.ErrUnavailable) {
		d.reports[agent.ID] = diskReport{DiskState: hostcall.DiskState{Server: stored, NeedsFlush: true}, agent: agent, at: time.Unix(0, 0)}
	}
}

func (d *Disks) ask(ctx context.Context, agent fsm.Node, flush bool, limit time.Duration) (state hostcall.DiskState, _ error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	state, err := callDisks.Call(ctx, d.host, agent, flush)
	if err != nil {
		return state, err
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	switch last := d.reports[agent.ID]; {
	case state.Server != "":
		if state.Server != last.Server || state.NeedsFlush != last.NeedsFlush {
			d.host.Log.Info("sync-watch has reported a server's disks", "backend", state.Server, "needs_flush", state.NeedsFlush)
		}
		d.reports[agent.ID] = diskReport{DiskState: state, agent: agent, at: time.Now()}
		return state, nil
	case !flush: // Cyrus may just be stopped
	case last.absent.IsZero():
		last.absent = time.Now()
		d.reports[agent.ID] = last
	case time.Since(last.absent) > flushLimit:
		delete(d.reports, agent.ID)
	}
	return state, hostcall.ErrUnavailable
}

// report is like latest, but waits for the first round.
func (d *Disks) report(ctx context.Context, server mbox.Server) diskReport {
	if d.host.State().ClusterVersion() >= fsm.Version8 {
		select {
		case <-d.polled:
		case <-ctx.Done():
		}
	}
	return d.latest(server)
}

// latest returns zero if no agent has reported for the server.
func (d *Disks) latest(server mbox.Server) (latest diskReport) {
	v := d.host.State()
	d.mu.Lock()
	defer d.mu.Unlock()
	for agent, r := range d.reports {
		named := strings.EqualFold(string(v.CurrentName(mbox.Server(r.Server))), string(server))
		if named && v.WritesFor(agent, server) && r.at.After(latest.at) {
			latest = r
		}
	}
	return latest
}

// NeedsFlush reports whether Flush does anything for a server.
func (d *Disks) NeedsFlush(ctx context.Context, server mbox.Server) bool {
	return d.report(ctx, server).NeedsFlush
}

// Flush returns nil when all that the servers had stored before the call is on stable storage. It ignores empty names.
func (d *Disks) Flush(ctx context.Context, servers ...mbox.Server) error {
	var calls errgroup.Group
	for _, server := range servers {
		calls.Go(func() error {
			r := d.report(ctx, server)
			if !r.NeedsFlush {
				return ctx.Err()
			}
			if _, err := d.ask(ctx, r.agent, true, flushLimit); err != nil {
				return fmt.Errorf("the agent %s cannot flush the disks of %s: %s", r.agent.ID, server, admin.BriefError(err.Error()))
			}
			return nil
		})
	}
	return calls.Wait()
}

// RestartedSince reports whether Cyrus has started on a server after a time. Only a host with sync-watch can know.
func (d *Disks) RestartedSince(ctx context.Context, server mbox.Server, t time.Time) (restarted, known bool) {
	r := d.report(ctx, server)
	if r.Server == "" {
		return false, false
	}
	state, err := d.ask(ctx, r.agent, false, pollDisks)
	return err == nil && state.Uptime < d.host.Now().Sub(t), err == nil
}

func (d *Disks) findings() (list []admin.Finding) {
	v := d.host.State()
	if _, err := d.host.Leading(); err != nil || v.ClusterVersion() < fsm.Version8 {
		return nil
	}

	for backend, replica := range v.Replicas {
		servers := slices.DeleteFunc([]string{string(backend), string(replica)}, func(s string) bool { return d.latest(mbox.Server(s)).Server != "" })
		if len(servers) > 0 && v.SyncMode(backend) != fsm.SyncOff {
			list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "sync", Subject: string(backend),
				Detail: "no agent with murder-sync-watch.service reports for " + admin.Few(servers) + ", so the disks there are not flushed before mail is acknowledged",
				Impact: "Unless one ext4 or XFS file system has all of Cyrus's data, a power cut can leave new mail with one copy until it is repaired.",
				Diagnosis: admin.Diagnose("unflushed", "The pair of "+string(backend)+" cannot flush its disks",
					admin.Do("run an agent and that service on both servers").See("docs/reference/replication.md#power-cuts"))})
		}
	}
	return list
}
