package migration

import (
	"context"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

// signOnsEvery is how often the nodes are asked how backends sign on.
const signOnsEvery = 5 * time.Second

// nextSignOn is what to do with a backend that cannot sign on. Cyrus takes none but the mechanism that it is forced to.
const nextSignOn = "in its imapd.conf, force_sasl_client_mech must allow SCRAM-SHA-256 and mupdate_password must be correct"

// signOns are how backends sign on at this cluster.
type signOns struct {
	admits func(mbox.Server) bool
	asking sync.Mutex
	signs  []admin.MigrationBackend // as they were when last looked at
}

func (g *Gate) keepSignOns(ctx context.Context) {
	tick := time.NewTicker(signOnsEvery)
	defer tick.Stop()
	for {
		if g.Phase().Decides() {
			g.lookAtSignOns(ctx)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (g *Gate) lookAtSignOns(ctx context.Context) {
	g.asking.Lock()
	defer g.asking.Unlock()
	signs := g.Host.SignOns(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.signs = signs
}

// strangers names the backends that cannot sign on.
func (g *Gate) strangers(p *plan, s admin.MigrationStatus, level string) {
	for _, b := range s.Backends {
		if b.SignOnProblem != "" {
			p.against(level, b.Server, nextSignOn, "%s tried to authenticate to this cluster, %s", b.Server, b.SignOnProblem)
		}
	}
}

// shutOut names the backends of the map for which nobody may write here, unless they have done so at another node.
func (g *Gate) shutOut(p *plan, s admin.MigrationStatus, level string) {
	for c := range g.Copy.View().Servers {
		wrote := slices.ContainsFunc(s.Backends, func(b admin.MigrationBackend) bool { return b.Server == string(c.Server) && b.Through.Count > 0 })
		if g.admits != nil && !g.admits(c.Server) && !wrote {
			p.against(level, string(c.Server), "add it to the servers of one of mupdate.identities on every coordinator, and reload them",
				"%s has %s, and no identity may write for it here", c.Server, admin.Count(c.Active, "mailbox"))
		}
	}
}
