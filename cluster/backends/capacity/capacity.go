// Package capacity warns before a backend or replica runs out of disk space, inodes or processes.
//
// The leader reads the file systems and each service's maxchild through the agents, and the connections from the frontends.
// For a server without an agent it has only Cyrus's sum of its partitions. The daily samples and the backends that new users
// avoid are settings, so they survive a leader change.
package capacity

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/backends/health"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/hostcall"
	"murder/internal/mbox"
)

var (
	callLimits = service.Method[service.None, hostcall.HostLimits]{Name: "cyrus-limits", Access: service.Coordinators}
	callRead   = service.Method[service.None, map[mbox.Server]admin.Capacity]{Name: "backend-capacity", Access: service.Frontends}
)

const (
	readEvery = 10 * time.Second
	// agentGrace is for how long a silent agent's reading is used, and a node that has started waits before it has Cyrus queried.
	agentGrace = 5 * time.Minute
	// cyrusEvery is long, because Cyrus logs an error for each reading. After three missed ones, the space is unknown.
	cyrusEvery     = time.Hour
	maxDirectories = 100 // of a server
	maxText        = 200 // of an option or path

	settingFull    = "nearly-full"   // the backends that new users avoid
	settingHistory = "disk-history/" // and a servername
)

// Service has the leader's latest readings.
type Service struct {
	host     *service.Host
	backends *backends.Registry
	started  time.Time
	site     atomic.Pointer[site] // never changed once stored; nil unless this node leads
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, registry *backends.Registry, syncWatch hostcall.Client) {
	s.host, s.backends, s.started = h, registry, time.Now()
	h.Register(service.Service{Name: "capacity", Lead: s.lead, Metrics: collector{s},
		Findings: func() []admin.Finding { return s.current().findings() },
		Calls: []service.Call{
			callLimits.Handle(func(ctx context.Context, _ identity.Member, _ service.None) (hostcall.HostLimits, error) {
				return hostcall.Limits.Call(ctx, syncWatch, struct{}{})
			}),
			callRead.Handle(func(context.Context, identity.Member, service.None) (map[mbox.Server]admin.Capacity, error) {
				return s.current().report(), nil
			}),
		}})
}

// NearlyFull reports whether new users should avoid a backend.
func NearlyFull(v *fsm.View, server mbox.Server) bool {
	return slices.Contains(strings.Fields(v.Setting(settingFull)), string(server))
}

// Read returns the leader's readings, or nil if it does not respond at once.
func (s *Service) Read(ctx context.Context) map[mbox.Server]admin.Capacity {
	if own := s.current(); own != nil || !s.host.Member() {
		return own.report()
	}

	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()
	report, _ := callRead.LeaderOnce(ctx, s.host, nil) // the caller shows the space as unknown
	return report
}

func (s *Service) current() site {
	if p := s.site.Load(); p != nil {
		return *p
	}
	return nil
}

func (s *Service) lead(ctx context.Context, _ *lead.Term) {
	defer s.site.Store(nil)

	tick := time.Tick(readEvery)
	for {
		next := s.read(ctx)
		for _, change := range next.update(s.host.State(), s.host.Now()) {
			if err := s.host.Propose(ctx, change); err != nil { // the next round retries
				s.host.Log.Debug("disk usage not stored", "setting", change.Key, "err", err)
			}
		}
		s.site.Store(&next)

		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// read returns every server that is in service.
func (s *Service) read(ctx context.Context) site {
	v, last, next := s.host.State(), s.current(), site{}
	reports := s.readAgents(ctx, v)
	var query health.Query
	for _, name := range s.backends.Names(backends.InUse | backends.Registered) {
		if v.Fenced(name) {
			continue
		}

		old := last[name]
		switch report, ok := reports[strings.ToLower(string(name))]; {
		case ok:
			next[name] = server{at: time.Now(), dirs: directories(report.Directories), maxChild: report.MaxChild}
		case !old.fromCyrus && time.Since(old.at) < agentGrace:
			next[name] = server{at: old.at, dirs: slices.Clone(old.dirs), maxChild: old.maxChild}
		default:
			next[name] = server{fromCyrus: true}
			due := time.Since(old.at) > cyrusEvery || slices.ContainsFunc(old.dirs, directory.nearlyFull)
			if due && time.Since(s.started) > agentGrace {
				query.Disks = append(query.Disks, name)
			}
		}
	}

	next.addFrontends(service.Survey(ctx, s.host, health.CallStatus, query).Items)
	return next
}

// readAgents returns the reports by servername, in lower case. An agent may report only for its own backends.
func (s *Service) readAgents(ctx context.Context, v *fsm.View) map[string]hostcall.HostLimits {
	ctx, cancel := context.WithTimeout(ctx, 3*service.CallTimeout)
	defer cancel()

	reports := map[string]hostcall.HostLimits{}
	agents := service.Nodes(v, func(n fsm.Node) bool { return n.Role == fsm.RoleAgent })
	for _, r := range callLimits.Collect(ctx, s.host, agents, nil) {
		if name := v.CurrentName(mbox.Server(r.Out.Server)); r.Err == nil && v.WritesFor(r.Node.ID, name) {
			reports[strings.ToLower(string(name))] = r.Out
		}
	}
	return reports
}

// directories limits an agent's report. A repeated option would make the whole scrape of the metrics fail.
func directories(reported []hostcall.Directory) (list []directory) {
	for _, d := range reported[:min(len(reported), maxDirectories)] {
		repeated := slices.ContainsFunc(list, func(other directory) bool { return other.Option == d.Option })
		if text := d.Option + d.Path; !repeated && len(d.Option) <= maxText && len(d.Path) <= maxText && admin.Printable(text) == text {
			list = append(list, directory{Directory: d})
		}
	}
	return list
}
