package migration

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
)

// settingDirect has the time and the backend of the last direct write, exact to a minute, for the leaders to come.
const settingDirect = fsm.SettingMigration + "-direct"

// directs names the backends that have lately written to the master themselves.
func (g *Gate) directs(p *plan, s admin.MigrationStatus, quiet time.Duration, next string) {
	for _, b := range s.Backends {
		if ago := time.Since(b.Direct.Last); b.Direct.Count > 0 && ago < quiet {
			p.against(admin.ObstacleWait, b.Server, next, "%s wrote to the old master %s ago", orElse(b.Server, "a backend"), ago.Round(time.Second))
		}
	}
}

// lastDirect reads settingDirect.
func lastDirect(v *fsm.View) (server string, at time.Time) {
	seconds, server, _ := strings.Cut(v.Setting(settingDirect), " ")
	if n, err := strconv.ParseInt(seconds, 10, 64); err == nil {
		at = time.Unix(n, 0)
	}
	return server, at
}

// keepDirect writes settingDirect.
func (g *Gate) keepDirect(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		g.mu.Lock()
		server, at, decides := g.directBy, g.direct, g.phase.Decides()
		g.mu.Unlock()
		if _, noted := lastDirect(g.Copy.View()); decides && at.Sub(noted) > time.Minute {
			_ = g.set(ctx, fsm.SetSetting{Key: settingDirect, Value: fmt.Sprintf("%d %s", at.Unix(), server)}) // else at the next tick
		}
	}
}

// recall adds the direct writes that former leaders have seen: the last one, and those that they have decided on.
func (g *Gate) recall(s *admin.MigrationStatus) {
	add := func(server string, at time.Time) {
		i := slices.IndexFunc(s.Backends, func(b admin.MigrationBackend) bool { return b.Server == server })
		if i < 0 {
			i = len(s.Backends)
			s.Backends = append(s.Backends, admin.MigrationBackend{Server: server})
		}
		if d := &s.Backends[i].Direct; at.After(d.Last) {
			d.Count, d.Last = max(d.Count, 1), at
		}
	}
	v := g.Copy.View()
	if server, at := lastDirect(v); !at.IsZero() {
		add(server, at)
	}
	v.Events(0, func(e fsm.Event) bool {
		if e.Identity == directIdentity {
			add(string(cmp.Or(e.Location, e.Old).Server()), time.Unix(e.At, 0))
		}
		return true
	})
}
