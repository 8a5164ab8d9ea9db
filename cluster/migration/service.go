package migration

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// Advertised is the service under which a coordinator that can reach the old master lists it in its node record.
const Advertised = "migration"

var callName = service.Method[migrationCall, migrationReply]{Name: "migration", Access: service.AnyMember}

// expected are the backends that are known to belong to this site, whatever the old master's map says.
const expected = backends.Authorized | backends.EverLoggedIn

// Resolver looks up the addresses of a host name.
type Resolver func(ctx context.Context, host string) ([]netip.Addr, error)

// Service runs the Gate on the leader and implements admin.Migrator on every node, by calling the leader.
type Service struct {
	host     *service.Host
	registry *backends.Registry
	cfg      *Config // nil without an old master
	lease    time.Duration
	resolve  Resolver
}

// NewService registers the migration service. cfg is nil on a node without an old master; lease is Host.Lease.
func NewService(h *service.Host, registry *backends.Registry, cfg *Config, lease time.Duration, resolve Resolver) *Service {
	m := &Service{h, registry, cfg, lease, resolve}
	h.Register(service.Service{
		Name:      "migration",
		Calls:     []service.Call{callName.Handle(m.answer)},
		BeginTerm: m.openGate,
		Findings:  m.findings,
		Metrics:   collector{m.gate},
	})
	return m
}

// openGate puts the gate in front of a new leader's log. A coordinator that cannot reach the old master must not lead
// during a migration.
func (m *Service) openGate(t *lead.Term) error {
	if m.cfg == nil {
		if PhaseOf(m.host.State()).Decides() {
			return errors.New("a migration is in progress, but this coordinator's configuration has no [migration] section")
		}
		return nil
	}
	g := New(Host{
		Copy: t.Copy, Log: t.Log, Now: t.Now, Lease: m.lease, Submit: t.Batcher.Submit, Read: t.Reader.Read, Notify: t.Notifier.Now,
		Without: m.withoutMaster, Frontends: m.frontends,
		Backends: func() []mbox.Server { return m.registry.Names(expected) },
		SignOns:  (&logins{m, make(map[mbox.Server]whereabouts)}).look,
	}, *m.cfg)
	t.Gate = g
	t.Go(g.Run)
	return nil
}

// gate returns nil unless this node leads and has an old master.
func (m *Service) gate() *Gate {
	t, err := m.host.Leading()
	if err != nil {
		return nil
	}
	g, _ := t.Gate.(*Gate)
	return g
}

func (m *Service) findings() []admin.Finding {
	if g := m.gate(); g != nil {
		return g.Findings()
	}
	return nil
}

// withoutMaster are the coordinators whose configuration has no [migration].
func (m *Service) withoutMaster() (ids []string) {
	for rec := range m.host.State().Nodes {
		if rec.Role == fsm.RoleCoordinator && rec.Services[Advertised] == "" {
			ids = append(ids, rec.ID)
		}
	}
	return ids
}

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

// answer handles a call on the leader. Any member may read the status.
func (m *Service) answer(ctx context.Context, peer identity.Member, c migrationCall) (r migrationReply, err error) {
	if err := service.RequireCoordinator(peer, callName.Name); err != nil && c.changes() {
		return r, err
	}
	t, err := m.host.Leading()
	if err != nil {
		return r, err
	}
	g, ok := t.Gate.(*Gate)
	switch {
	case !ok && !c.changes():
		r.Status = phaseStatus(m.host.State())
	case !ok:
		err = outcome.Refuse("the configuration of the leader, node %s, has no [migration] section: configure the old master on every coordinator and restart them", m.host.ID)
	case c.Compare:
		r.Differences, err = g.Differences(ctx)
	case c.Do != "":
		r.Answer, err = g.Change(ctx, c.Do, c.Request)
		r.Answer.Status.Leader = m.host.ID
	default:
		r.Status = g.Status()
	}
	r.Status.Leader = m.host.ID
	return r, err
}

func (m *Service) ask(ctx context.Context, c migrationCall) (migrationReply, error) {
	return callName.Leader(ctx, m.host, c)
}

// phaseStatus is what every node knows.
func phaseStatus(v *fsm.View) admin.MigrationStatus {
	p := PhaseOf(v)
	s := admin.MigrationStatus{Phase: p.Name, By: p.By, Index: p.Index, Master: p.Master, Rows: v.Len(), Backends: []admin.MigrationBackend{}}
	if p.Since > 0 {
		s.Since = time.Unix(p.Since, 0).UTC()
	}
	return s
}

// leaderlessLimit is how long an operator waits while no leader answers.
const leaderlessLimit = 10 * time.Second

// askLong is ask for what may take minutes, as long as there is a leader: no command lies in wait until a majority is back.
func (m *Service) askLong(ctx context.Context, c migrationCall) (migrationReply, error) {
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
func (m *Service) Migration(ctx context.Context) (admin.MigrationStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, migrationStatusLimit)
	defer cancel()
	r, err := m.ask(ctx, migrationCall{})
	if err != nil {
		r.Status = phaseStatus(m.host.State())
		r.Status.Problem = "cannot reach a leader: " + err.Error()
	}
	return r.Status, nil
}

// Migrate implements admin.Migrator.
func (m *Service) Migrate(ctx context.Context, do string, req admin.MigrationRequest) (admin.MigrationAnswer, error) {
	r, err := m.askLong(ctx, migrationCall{Do: do, Request: req})
	return r.Answer, err
}

// MigrationDifferences implements admin.Migrator.
func (m *Service) MigrationDifferences(ctx context.Context) (admin.MigrationDifferences, error) {
	r, err := m.askLong(ctx, migrationCall{Compare: true})
	return r.Differences, err
}
