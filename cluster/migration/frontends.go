package migration

import (
	"context"
	"time"

	"murder/cluster/admin"
)

// frontendsEvery is how often the nodes are asked who follows them. Cyrus: a frontend tries again after 20 s.
const frontendsEvery = time.Second

// nextFrontend is what to do with a Cyrus frontend that still follows the old master.
const nextFrontend = "set its mupdate_server to a node of this cluster, then send SIGHUP to its master process"

// frontends are the Cyrus frontends of the site. MUPDATE does not tell who they are, so the configuration does.
type frontends struct {
	names []string
	known []admin.MigrationFrontend // as they were when last looked at
}

func (g *Gate) keepFrontends(ctx context.Context) {
	if len(g.names) == 0 {
		return
	}
	tick := time.NewTicker(frontendsEvery)
	defer tick.Stop()
	for {
		if g.Phase().Decides() {
			g.lookAtFrontends(ctx)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (g *Gate) lookAtFrontends(ctx context.Context) {
	if len(g.names) == 0 {
		return
	}
	known := g.Host.Frontends(ctx, g.names)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.known = known
}

// behindFrontends are those that do not follow this cluster; all reports that each does.
func (g *Gate) behindFrontends() (names []string, all bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, f := range g.known {
		if !f.Follows {
			names = append(names, f.Name)
		}
	}
	return names, len(names) == 0 && len(g.known) > 0
}

func inBrackets(s string) string {
	if s == "" {
		return ""
	}
	return " (" + s + ")"
}
