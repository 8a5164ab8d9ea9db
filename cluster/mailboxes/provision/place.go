package provision

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin/names"
	"murder/cluster/backends/capacity"
	"murder/cluster/peer/outcome"
	"murder/internal/brake"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// placer chooses the backends for the mailboxes of one plan.
type placer struct {
	directory
	config placement.Config
	known  []mbox.Server // that this coordinator may log in to
	turn   func() uint64
	// visit logs in to a backend, and returns its disk space if the policy needs that.
	visit func(mbox.Server) (placement.Space, error)

	visited map[mbox.Server]visit
	added   map[mbox.Server]int
	notes   []string
}

type visit struct {
	space placement.Space
	err   error
}

func (s *Service) newPlacer(ctx context.Context, d directory, settings placement.Snapshot) *placer {
	p := &placer{directory: d, config: settings.Config(), known: s.admin.Named(), turn: func() uint64 { return s.turn.Add(1) },
		visited: make(map[mbox.Server]visit), added: make(map[mbox.Server]int)}
	p.config.NearlyFull = func(server mbox.Server) bool { return capacity.NearlyFull(d.View, server) }
	p.visit = func(server mbox.Server) (placement.Space, error) {
		c, err := s.connect(ctx, server)
		if err != nil {
			return placement.Space{}, err
		}
		defer s.pool.put(c, nil)
		if !p.config.NeedsSpace() {
			return placement.Space{}, nil
		}
		c.ended = true
		space, _ := c.FreeSpace(ctx) // zero means unknown
		return placement.Space(space), nil
	}
	return p
}

// reach visits each backend once.
func (p *placer) reach(server mbox.Server) visit {
	v, done := p.visited[server]
	if !done {
		v.space, v.err = p.visit(server)
		p.visited[server] = v
		if v.err != nil {
			p.notes = append(p.notes, fmt.Sprintf("%s was left out, because it cannot be reached.", server))
		}
	}
	return v
}

// closed says why a backend accepts no new users, or "".
func (p *placer) closed(server mbox.Server) string {
	b, _ := p.Backend(server)
	_, switching := p.SwitchoverOf(server)
	switch {
	case !slices.Contains(p.known, server):
		return "is not registered"
	case p.Standby(server):
		return "is a replica, or fenced"
	case switching:
		return "is in a switchover"
	case b.Pending:
		return "has not passed its first check"
	case brake.Engaged(p.View, server):
		return "lacks many of its mailboxes"
	case b.Drain || !p.config.Accepts(server):
		return "is cordoned"
	}
	return ""
}

// place returns the backend for a mailbox without a parent: home, if its account names a usable one, or else the best that
// the settings allow. A frontend decides in the same way, except that it does not prefer the formerHome.
func (p *placer) place(name mbox.Name, home string) (mbox.Server, error) {
	if server, ok := names.Backend(p.View, p.known, home); ok && p.closed(p.Active(server)) == "" {
		return p.Active(server), nil
	}

	var reasons []string
	former := p.formerHome(name)
	candidates := p.config.Candidates(name, p.known)
	for i := range candidates {
		c := &candidates[i]
		c.Server = p.Active(p.CurrentName(c.Server)) // the settings may be older than a rename or a switchover
		records, _ := p.Count(c.Server)
		why := p.closed(c.Server)
		repeated := slices.ContainsFunc(candidates[:i], func(other placement.Candidate) bool { return other.Server == c.Server })
		c.Mailboxes, c.Weight, c.Closed = records+p.added[c.Server], p.config.Weight(c.Server), why != "" || repeated
		if c.Server == former && !c.Closed && c.Weight > 0 && p.reach(former).err == nil {
			return former, nil
		}
		if why != "" && !repeated {
			reasons = append(reasons, string(c.Server)+" "+why)
		}
		if !c.Closed && p.config.NeedsSpace() {
			c.Space = p.reach(c.Server).space
		}
	}

	for _, server := range p.config.Order(candidates, p.turn()) {
		if p.reach(server).err == nil {
			return server, nil
		}
		reasons = append(reasons, string(server)+" cannot be reached")
	}
	if len(candidates) == 0 {
		return "", outcome.Refuse("no placement rule names a backend for %s: choose one with --backend", name)
	}
	return "", outcome.Refuse("no backend can take %s: %s; see murderctl backend list", name, strings.Join(reasons, "; "))
}
