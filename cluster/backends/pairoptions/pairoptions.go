// Package pairoptions compares the Cyrus options of a backend and its replica, because a difference would otherwise show
// only after a change of roles. Each agent serves its host's profile, and the leader polls them. Nothing is stored.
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
	"murder/cluster/identity"
	"murder/cluster/lead"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusconf/profile"
	"murder/internal/mbox"
	"murder/internal/textfile"
)

const (
	callProfile = "cyrus-options"
	pollEvery   = 15 * time.Second
)

type monitor struct {
	host  *service.Host
	found atomic.Pointer[[]admin.Finding] // nil unless this node leads
}

// Register adds the service to a node.
func Register(h *service.Host) {
	m := &monitor{host: h}
	h.Register(service.Service{Name: "pairoptions", Lead: m.poll, Findings: m.findings,
		Calls: []service.Call{service.Handle(callProfile, service.Coordinators, serveProfile)}})
}

func serveProfile(context.Context, identity.Member, service.None) (p profile.Profile, err error) {
	data, err := textfile.ReadRaw(profile.Path)
	if err != nil || json.Unmarshal(data, &p) != nil {
		return profile.Profile{}, errors.New("murder-sync-watch.service has published no options")
	}
	return p, nil
}

func (m *monitor) poll(ctx context.Context, _ *lead.Term) {
	defer m.found.Store(nil)
	for {
		v := m.host.State()
		var servers []mbox.Server
		for backend, replica := range v.Replicas {
			servers = append(servers, backend, replica)
		}

		reports := collect(ctx, m.host, servers...)
		var found []admin.Finding
		for backend, replica := range v.Replicas {
			found = append(found, judge(profileOf(reports, backend), profileOf(reports, replica))...)
		}
		m.found.Store(&found)

		select {
		case <-ctx.Done():
			return
		case <-time.After(pollEvery):
		}
	}
}

func (m *monitor) findings() []admin.Finding {
	if found := m.found.Load(); found != nil {
		return *found
	}
	return nil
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

// report is an agent's response.
type report struct {
	profile profile.Profile
	servers []mbox.Server // of those requested, the ones for which the agent may write
	limited bool
}

// collect queries the agents of some servers. One that fails has an empty profile: other checks report outages.
func collect(ctx context.Context, h *service.Host, servers ...mbox.Server) (reports []*report) {
	ctx, cancel := context.WithTimeout(ctx, 3*service.CallTimeout)
	defer cancel()

	v := h.State()
	var calls sync.WaitGroup
	for n := range v.Nodes {
		own := slices.DeleteFunc(slices.Clone(servers), func(s mbox.Server) bool { return !v.WritesFor(n.ID, s) })
		if n.Role != fsm.RoleAgent || len(own) == 0 {
			continue
		}
		r := &report{servers: own, limited: n.Limited()}
		reports = append(reports, r)
		calls.Go(func() { _ = h.Call(ctx, n.ID, n.Address, callProfile, nil, &r.profile) })
	}
	calls.Wait()
	return reports
}

// profileOf returns only the server's name, unless exactly one agent may and does report for it.
func profileOf(reports []*report, server mbox.Server) (p profile.Profile) {
	var claims []profile.Profile
	for _, r := range reports {
		named := strings.EqualFold(r.profile.Server, string(server))
		implied := r.profile.Unreadable && r.limited // such a profile has no name
		if slices.Contains(r.servers, server) && (named || implied) {
			claims = append(claims, r.profile)
		}
	}

	if len(claims) == 1 {
		p = claims[0]
	}
	p.Server = string(server)
	return p
}
