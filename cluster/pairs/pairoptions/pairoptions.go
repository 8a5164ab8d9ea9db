// Package pairoptions compares the Cyrus options of a backend and its replica, because a difference would otherwise show
// only after a change of roles. Each agent serves its host's profile, and the leader polls them. Nothing is stored.
// The leader also copies the data that Cyrus does not replicate (serverdata.go).
package pairoptions

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusconf/profile"
	"murder/internal/hostcall"
	"murder/internal/mbox"
	"murder/internal/serverdata"
	"murder/internal/textfile"
)

var callProfile = service.Method[service.None, profile.Profile]{Name: "cyrus-options", Access: service.Coordinators}

const (
	pollEvery = 15 * time.Second
)

type monitor struct{ host *service.Host }

// Register adds the services to a node.
func Register(h *service.Host, syncWatch hostcall.Client) {
	m := &monitor{host: h}
	h.Register(poll("pairoptions", pollEvery, m.compareAll, callProfile.Handle(serveProfile), forward(profile.Read, syncWatch)))
	h.Register(poll("serverdata", mergeEvery, m.mergeAll, forward(serverdata.Read, syncWatch), forward(serverdata.Write, syncWatch)))
}

func serveProfile(context.Context, identity.Member, service.None) (p profile.Profile, err error) {
	data, err := textfile.ReadRaw(profile.Path)
	if err != nil || json.Unmarshal(data, &p) != nil {
		return profile.Profile{}, errors.New("murder-sync-watch.service has published no options")
	}
	return p, nil
}

func pairedServers(v *fsm.View) (servers []mbox.Server) {
	for backend, replica := range v.Replicas {
		servers = append(servers, backend, replica)
	}
	return servers
}

func (m *monitor) compareAll(ctx context.Context) (found []admin.Finding) {
	v := m.host.State()
	reports := collect(ctx, m.host, pairedServers(v)...)
	for backend, replica := range v.Replicas {
		found = append(found, judge(profileOf(reports, backend), profileOf(reports, replica))...)
	}
	return found
}

// poll returns a leader task that repeats a check, and reports its latest findings.
func poll(name string, every time.Duration, check func(context.Context) []admin.Finding, calls ...service.Call) service.Service {
	var latest atomic.Pointer[[]admin.Finding] // nil unless this node leads
	repeat := func(ctx context.Context, _ *lead.Term) {
		defer latest.Store(nil)
		for {
			latest.Store(new(check(ctx)))
			select {
			case <-ctx.Done():
				return
			case <-time.After(every):
			}
		}
	}
	return service.Service{Name: name, Calls: calls, Lead: repeat, Findings: func() []admin.Finding {
		if found := latest.Load(); found != nil {
			return *found
		}
		return nil
	}}
}

// Compare returns the current findings for one pair. It runs on a coordinator.
func Compare(ctx context.Context, h *service.Host, backend, replica mbox.Server) []admin.Finding {
	reports := collect(ctx, h, backend, replica)
	return judge(profileOf(reports, backend), profileOf(reports, replica))
}

// SMTPHost returns the MTA that a server's agent reports, or "". It runs on a coordinator, and does not validate the address.
func SMTPHost(ctx context.Context, h *service.Host, server mbox.Server) string {
	return profileOf(collect(ctx, h, server), server).SMTPHost
}

// Current returns a server's profile as its files are now, or only its name if no agent reports that. It runs on a coordinator.
func Current(ctx context.Context, h *service.Host, server mbox.Server) profile.Profile {
	reports := query(ctx, h, []mbox.Server{server}, func(ctx context.Context, r *report) {
		r.profile, _ = viaAgent(profile.Read).Call(ctx, h, r.node, struct{}{})
	})
	return profileOf(reports, server)
}

// report is an agent's response.
type report struct {
	node    fsm.Node
	data    serverdata.Snapshot
	profile profile.Profile
	servers []mbox.Server // of those requested, the ones for which the agent may write
}

// collect queries the agents of some servers. One that fails has an empty profile: other checks report outages.
func collect(ctx context.Context, h *service.Host, servers ...mbox.Server) []*report {
	return query(ctx, h, servers, func(ctx context.Context, r *report) {
		r.profile, _ = callProfile.Call(ctx, h, r.node, nil)
	})
}

func query(ctx context.Context, h *service.Host, servers []mbox.Server, fill func(context.Context, *report)) (reports []*report) {
	ctx, cancel := context.WithTimeout(ctx, 3*service.CallTimeout)
	defer cancel()

	v := h.State()
	var calls sync.WaitGroup
	for n := range v.Nodes {
		own := slices.DeleteFunc(slices.Clone(servers), func(s mbox.Server) bool { return !v.WritesFor(n.ID, s) })
		if n.Role != fsm.RoleAgent || len(own) == 0 {
			continue
		}
		r := &report{node: n, servers: own}
		reports = append(reports, r)
		calls.Go(func() { fill(ctx, r) })
	}
	calls.Wait()
	return reports
}

// profileOf returns only the server's name, unless exactly one agent may and does report for it.
func profileOf(reports []*report, server mbox.Server) (p profile.Profile) {
	if r := reportOf(reports, server); r != nil {
		p = r.profile
	}
	p.Server = string(server)
	return p
}

func reportOf(reports []*report, server mbox.Server) *report {
	var claims []*report
	for _, r := range reports {
		named := strings.EqualFold(r.profile.Server, string(server))
		implied := r.profile.Unreadable && r.node.Limited() // such a profile has no name
		if slices.Contains(r.servers, server) && (named || implied) {
			claims = append(claims, r)
		}
	}

	if len(claims) == 1 {
		return claims[0]
	}
	return nil
}
