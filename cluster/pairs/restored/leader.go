package restored

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/relay"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// A counter rises this often, and after each change of the backend's records. A restore of a later state is not noticed.
	raiseEvery = 5 * time.Second
	turnEvery  = 200 * time.Millisecond
	clockSlack = 5 * time.Minute
	// repairMarker is written before a repair. It shows that the counter can be raised, without which each repetition would
	// skip another million UIDs, and afterwards that no other restore has come between.
	repairMarker mbox.Name = "in-repair"
)

func (s *Service) lead(ctx context.Context, _ *lead.Term) {
	defer s.guards.Range(func(_, g any) bool {
		g.(*guard).raised.Store(0)
		g.(*guard).problem.Store(nil)
		return true
	})
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.followChanges(ctx) })

	var round time.Time
	for tick := time.Tick(turnEvery); ; {
		regular := time.Since(round) >= raiseEvery
		if regular {
			round = time.Now()
		}
		s.turn(ctx, &wg, regular)

		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// turn starts to raise the counters that are due, and records those that have risen. There are none without reconciliation,
// because a push must then be applied as it is. A fenced backend keeps its record, because its failover can be canceled.
func (s *Service) turn(ctx context.Context, wg *sync.WaitGroup, regular bool) {
	v := s.host.State()
	counts := v.ClusterVersion() >= fsm.Version8 && v.Reconciled()

	var record strings.Builder
	for _, server := range s.admin.Named() {
		g := s.guard(server)
		counter := max(g.raised.Swap(0), v.RestoreCounter(server))
		if counts && counter > 0 && (!v.Standby(server) || v.Fenced(server)) {
			fmt.Fprintf(&record, " %s=%d", server, counter)
		}

		if !counts || v.Standby(server) {
			g.problem.Store(nil)
		} else if (regular || g.due.Load()) && !g.busy.Load() {
			g.due.Store(false)
			g.busy.Store(true)
			wg.Go(func() { g.advance(ctx) })
		}
	}

	if record.String() != v.Setting(fsm.SettingRestoreCounters) {
		_ = s.host.Propose(ctx, v.ReplaceSetting(fsm.SettingRestoreCounters, record.String())) // the next raise retries
	}
}

func (s *Service) followChanges(ctx context.Context) {
	for index := s.host.State().Index(); ctx.Err() == nil; {
		changes, next, err := s.host.Changes(ctx, index)
		if index = next; err != nil { // the regular pace covers what is skipped
			_ = s.host.Pause(ctx, 1)
			index = s.host.State().Index()
		}
		for _, c := range changes {
			if g, ok := s.guards.Load(cmp.Or(c.Location, c.Old).Server()); ok {
				g.(*guard).due.Store(true)
			}
		}
	}
}

// advance raises the counter, after a repair if that is needed.
func (g *guard) advance(ctx context.Context) {
	defer g.busy.Store(false)

	err := g.compare(ctx, 0, true)
	if errors.Is(err, backend.ErrRestored) {
		if g.problem.Load() == nil {
			g.problem.Store(new("its rights and UIDs are being repaired"))
			g.host.Log.Warn("a backend was restored from a backup; its users wait until it is repaired", "backend", g.server,
				"counter", g.found.Load(), "expected", g.host.State().RestoreCounter(g.server))
		}
		if err = g.repairAndRaise(ctx); err != nil {
			g.problem.Store(new("its repair is waiting: " + err.Error()))
		}
	}
	if err == nil {
		g.problem.Store(nil)
	}
}

// repairAndRaise keeps no connection during the repair, which can outlast Cyrus's idle timeout.
func (g *guard) repairAndRaise(ctx context.Context) error {
	v := g.host.State()
	var backup relay.Stamp
	err := g.withMarkers(ctx, func(c *cyrusadmin.Client, markers []mbox.Name) error {
		backup = relay.LatestStamp(markers...)
		if err := g.write(ctx, c, repairMarker, true); err != nil {
			return fmt.Errorf("Cyrus cannot write %s.sub; check the owner and free space of its configdirectory: %w", relay.MarkerUser, err)
		}
		return nil
	})
	if err != nil || backup.Counter >= v.RestoreCounter(g.server) {
		return err
	}

	// The index of a backup from an earlier cluster means nothing here. The history then begins after its time.
	since := min(backup.Index, lineage.IndexBefore(v, time.UnixMilli(backup.Counter).Add(clockSlack)))
	if err := g.repair(ctx, g.server, since); err != nil {
		return err
	}

	return g.withMarkers(ctx, func(c *cyrusadmin.Client, markers []mbox.Name) error {
		if !slices.Contains(markers, repairMarker) {
			return errors.New("it was restored again")
		}
		g.host.Audit(admin.SiteEvent{Kind: admin.EventBackend, Subject: string(g.server), Text: "had started with old or no data; its rights and UIDs were repaired"})
		return g.raise(ctx, c, markers)
	})
}

func (g *guard) withMarkers(ctx context.Context, do func(*cyrusadmin.Client, []mbox.Name) error) error {
	c, err := g.admin.Dial(ctx, g.server)
	if err != nil {
		return err
	}
	defer c.Close()

	markers, err := readMarkers(ctx, c)
	if err != nil {
		return err
	}
	return do(c, markers)
}

func (s *Service) findings() (list []admin.Finding) {
	for _, server := range s.admin.Named() {
		if name, problem := string(server), s.guard(server).problem.Load(); problem != nil {
			list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "restored", Subject: name, PartOf: name,
				Detail: "it was restored from a backup, so its users cannot log in and their mail is deferred; " + *problem,
				Diagnosis: admin.Diagnose("blocked", name+" was restored from a backup",
					admin.See("docs/runbooks/restore-mail.md#a-backend-was-restored-from-a-backup"))})
		}
	}
	return list
}
