package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/lead"
	"murder/cluster/membership"
	"murder/cluster/migration"
	"murder/cluster/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// migrationService is how the registry knows which coordinators can reach the MUPDATE master of before.
const migrationService = "migration"

// openGate puts a migration before the log of this leader. Whoever cannot reach the old master must not lead while that
// has a say.
func (m migrator) openGate(t *lead.Term) error {
	n := m.node
	phase := migration.PhaseOf(n.State())
	if n.cfg.Migration == nil {
		if phase.Decides() {
			return errors.New("a Cyrus Murder is being taken over, and this coordinator's configuration has no [migration]")
		}
		return nil
	}
	g := migration.New(migration.Host{
		Copy: n.replica, Log: n.log, Now: n.now, Lease: n.timing.lease, Submit: t.Batcher.Submit, Read: t.Reader.Read, Notify: n.notifier.Now,
		Without: m.withoutMaster, Backends: m.knownBackends, Frontends: m.frontends,
		SignOns: (&signOns{m, make(map[mbox.Server]whereabouts)}).look,
	}, *n.cfg.Migration)
	t.Gate = g
	t.Go(g.Run)
	return nil
}

// gate is that of this node while it leads, nil without a migration.
func (m migrator) gate() *migration.Gate {
	l := m.node.leading.Load()
	if l == nil {
		return nil
	}
	g, _ := l.Gate.(*migration.Gate)
	return g
}

// withoutMaster are the coordinators whose configuration has no [migration].
func (m migrator) withoutMaster() (ids []string) {
	for rec := range m.node.State().Nodes {
		if rec.Role == fsm.RoleCoordinator && rec.Services[migrationService] == "" {
			ids = append(ids, rec.ID)
		}
	}
	return ids
}

// knownBackends are those that the configuration names, and those that have signed on.
func (m migrator) knownBackends() []mbox.Server {
	return append(m.node.State().Backends(0), m.node.cfg.Migration.Backends...)
}

// Migrator answers operators who take over a Cyrus Murder. Whichever node they ask, the leader decides.
func Migrator(n *Node) admin.Migrator { return migrator{n} }

type migrator struct{ node *Node }

// migrationCall is what the leader is asked: to change the phase, to compare the maps, or else for the status.
type migrationCall struct {
	Do      string                 `json:"do,omitempty"`
	Compare bool                   `json:"compare,omitempty"`
	Request admin.MigrationRequest `json:"request"`
}

func (c *migrationCall) changes() bool { return c.Do != "" || c.Compare }

type migrationReply struct {
	Status      admin.MigrationStatus      `json:"status"`
	Answer      admin.MigrationAnswer      `json:"answer"`
	Differences admin.MigrationDifferences `json:"differences"`
}

// answer is the leader's; without l this node does not lead.
func (m migrator) answer(ctx context.Context, l *membership.Members, c migrationCall) (r migrationReply, err error) {
	n := m.node
	if l == nil {
		return r, n.notLeading()
	}
	g, ok := l.Gate.(*migration.Gate)
	switch {
	case !ok && !c.changes():
		r.Status = phaseStatus(n.State())
	case !ok:
		err = outcome.Refuse("the configuration of node %s, which leads, has no [migration]: name the old master there, on every coordinator, and restart them", n.cfg.NodeID)
	case c.Compare:
		r.Differences, err = g.Differences(ctx)
	case c.Do != "":
		r.Answer, err = g.Change(ctx, c.Do, c.Request)
		r.Answer.Status.Leader = n.cfg.NodeID
	default:
		r.Status = g.Status()
	}
	r.Status.Leader = n.cfg.NodeID
	return r, err
}

// phaseStatus is what every node knows.
func phaseStatus(v *fsm.View) admin.MigrationStatus {
	p := migration.PhaseOf(v)
	s := admin.MigrationStatus{Phase: p.Name, By: p.By, Index: p.Index, Master: p.Master, Rows: v.Len(), Backends: []admin.MigrationBackend{}}
	if p.Since > 0 {
		s.Since = time.Unix(p.Since, 0).UTC()
	}
	return s
}

func (m migrator) ask(ctx context.Context, c migrationCall) (r migrationReply, err error) {
	n := m.node
	err = n.callLeader(ctx, "migration", c, &r, func(l *membership.Members) (err error) {
		r, err = m.answer(ctx, l, c)
		return err
	})
	return r, err
}

// leaderlessLimit is how long an operator waits while no leader answers.
const leaderlessLimit = 10 * time.Second

// askLong is ask for what may take minutes, as long as there is a leader: no command lies in wait until a majority is back.
func (m migrator) askLong(ctx context.Context, c migrationCall) (migrationReply, error) {
	var watch sync.WaitGroup
	defer watch.Wait()
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	watch.Go(func() {
		defer giveUp()
		for err := error(nil); err == nil; {
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				return
			}
			limited, cancel := context.WithTimeout(ctx, leaderlessLimit)
			_, err = m.ask(limited, migrationCall{})
			cancel()
		}
	})
	return m.ask(ctx, c)
}

const migrationStatusLimit = 3 * time.Second

// Migration implements admin.Migrator. Without a leader there is only what this node's copy says.
func (m migrator) Migration(ctx context.Context) (admin.MigrationStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, migrationStatusLimit)
	defer cancel()
	r, err := m.ask(ctx, migrationCall{})
	if err != nil {
		r.Status = phaseStatus(m.node.State())
		r.Status.Problem = "no leader can be asked: " + err.Error()
	}
	return r.Status, nil
}

// Migrate implements admin.Migrator.
func (m migrator) Migrate(ctx context.Context, do string, req admin.MigrationRequest) (admin.MigrationAnswer, error) {
	r, err := m.askLong(ctx, migrationCall{Do: do, Request: req})
	return r.Answer, err
}

// MigrationDifferences implements admin.Migrator.
func (m migrator) MigrationDifferences(ctx context.Context) (admin.MigrationDifferences, error) {
	r, err := m.askLong(ctx, migrationCall{Compare: true})
	return r.Differences, err
}

var (
	descPhase   = desc("migration_phase", "On the leader: 1 for the phase of a migration from a Cyrus Murder (follow, lead, final).", "phase")
	descLate    = desc("migration_late_seconds", "On the leader, while the old master is followed: how old our knowledge of its map is.")
	descOwed    = desc("migration_owed", "On the leader: names that the old master does not know yet as they are here.")
	descOwedAge = desc("migration_owed_seconds", "On the leader: for how long the oldest of them has been owed.")
	descWrites  = desc("migration_writes", "Writes of each backend since this node leads: through this cluster, direct to the old master, refused by our rules or that would be.", "backend", "way")
	descFollows = desc("migration_frontend_follows", "On the leader, for each Cyrus frontend of migration.frontends: 1 if it follows this cluster, 0 if it does not.", "frontend")
	descDumps   = desc("migration_reconnects", "Streams from the old master that have broken since this node leads.")
)

// sample tells how a migration goes on.
func (m migrator) sample(s sample) {
	g := m.gate()
	if g == nil {
		return
	}
	st := g.Status()
	if st.Phase == admin.PhaseNone {
		return
	}
	s.gauge(descPhase, 1, st.Phase)
	s.gauge(descOwed, float64(st.Owed))
	s.gauge(descDumps, float64(st.Reconnects))
	s.gauge(descLate, st.Late.Seconds())
	age := 0.0
	if st.Owed > 0 {
		age = time.Since(st.OwedSince).Seconds()
	}
	s.gauge(descOwedAge, age)
	for _, f := range st.Frontends {
		follows := 0.0
		if f.Follows {
			follows = 1
		}
		s.gauge(descFollows, follows, f.Name)
	}
	for _, b := range st.Backends {
		s.gauge(descWrites, float64(b.Through.Count), b.Server, "through")
		s.gauge(descWrites, float64(b.Direct.Count), b.Server, "direct")
		s.gauge(descWrites, float64(b.Refused.Count), b.Server, "refused")
	}
}
