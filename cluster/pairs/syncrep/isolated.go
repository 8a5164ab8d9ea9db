package syncrep

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// This file has what a frontend does in the mode prefer while it cannot reach Raft. It turns to the witness. Without that, it
// defers the mail of a strict pair. For any other it writes a note to its disk, accepts the mail, and reports that later.

const notesFile = "synchronous.json"

var errOutdated = errors.New("this frontend has started with an old map, and has not reached the leader yet")

// notes is what a frontend must not forget in a restart. Service.mu guards it.
type notes struct {
	// Unreported has, for each backend, when mail was first acknowledged with one copy although no record says so.
	Unreported map[mbox.Server]time.Time `json:"unreported,omitempty"`
	// Agreed has the last fsm.Protection.Announced that it has confirmed. Its saved map can be older.
	Agreed map[mbox.Server]uint64 `json:"agreed,omitempty"`
}

// isolation keeps each delivery from waiting for places that do not respond.
type isolation struct {
	cause     string
	noWitness bool // or it is sealed: the backend may be a replica by now, and must store nothing
}

func (s *Service) notesPath() string { return filepath.Join(s.cfg.DataDir, notesFile) }

// loadNotes runs before any client is served.
func (s *Service) loadNotes() {
	s.notes = notes{Unreported: map[mbox.Server]time.Time{}, Agreed: map[mbox.Server]uint64{}}
	if err := loadJSON(s.notesPath(), &s.notes); err != nil {
		s.host.Log.Warn("the notes on synchronous replication are unreadable, so all pairs will be compared", "err", err)
		s.notesLost = true
	}
	if len(s.notes.Agreed) > 0 {
		s.agreed.Store(new(maps.Clone(s.notes.Agreed)))
	}
}

// outdated reports whether the map lacks rules that this frontend has confirmed before its restart.
func (s *Service) outdated(server mbox.Server) bool {
	agreed := s.agreed.Load()
	return agreed != nil && s.host.State().Index() < (*agreed)[server]
}

// recover ends what a restart has left open, as soon as there is a leader.
func (s *Service) recover(ctx context.Context) {
	s.locked(func() {
		for backend := range s.notes.Unreported {
			s.startReporting(backend)
		}
	})

	for s.agreed.Load() != nil || s.notesLost {
		_, err := s.host.Barrier(ctx)
		if err == nil && s.notesLost {
			err = s.doubtAll(ctx)
		}
		if err == nil {
			s.agreed.Store(nil)
			return
		}
		if !sleep.For(ctx, retryEvery) {
			return
		}
	}
}

func (s *Service) doubtAll(ctx context.Context) error {
	for record := range s.host.State().Protections {
		if err := s.Doubt(ctx, record.Backend, "frontend "+s.host.ID+" has lost its notes"); err != nil {
			return err
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.notesLost = false
	return saveJSON(s.notesPath(), s.notes)
}

// acknowledge applies the rules of the mode prefer to stored mail.
func (s *Service) acknowledge(ctx context.Context, server mbox.Server, stored []mbox.Stored) (oneCopy bool, err error) {
	p, local := s.pair(server), recordOf(s.host.State(), server)
	state, isolated := s.isolationOf(server)
	switch {
	case isolated && state.noWitness:
		err = errUnrecorded
	case isolated:
		oneCopy, err = p.askWitness(ctx, local.Witness, state.cause)
	default:
		s.throttle(ctx, local, stored)
		p.raft = func(ctx context.Context, c fsm.ChangeProtection) (fsm.Protection, error) {
			record, err := s.inRaft(ctx, c)
			isolated = err != nil
			return record, err
		}
		oneCopy, err = p.acknowledge(ctx, local, func() (cause, err error) { return s.await(ctx, server, stored) })
	}

	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	if isolated {
		s.isolate(server, errors.Is(err, errUnrecorded) || errors.Is(err, errReplaced) && local.Strict)
	}
	if errors.Is(err, errUnrecorded) {
		return true, s.note(server)
	}
	return oneCopy, err
}

func (s *Service) isolationOf(server mbox.Server) (isolation, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state, isolated := s.isolated[server]
	return state, isolated
}

func (s *Service) isolate(server mbox.Server, noWitness bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, isolated := s.isolated[server]; !isolated {
		s.host.Log.Warn("synchronous replication has failed, and no leader responds", "backend", server)
	}
	s.isolated[server] = isolation{"frontend " + s.host.ID + " had no contact with a leader", noWitness}
	s.startReporting(server)
}

// note returns nil if mail may be acknowledged although no place knows of it.
//
// It reads the map under the lock. A frontend that has told the leader of a fence or of new rules, and of no note, writes none.
func (s *Service) note(server mbox.Server) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch record := recordOf(s.host.State(), server); {
	case record.Seal != 0:
		return errReplaced
	case record.Strict:
		return errUnrecorded
	case !s.notes.Unreported[server].IsZero():
		return nil
	}

	s.notes.Unreported[server] = s.host.Now()
	if err := saveJSON(s.notesPath(), s.notes); err != nil {
		delete(s.notes.Unreported, server)
		return fmt.Errorf("%w, and that cannot be noted: %w", errUnrecorded, err)
	}
	s.startReporting(server)
	return nil
}

// startReporting needs s.mu.
func (s *Service) startReporting(server mbox.Server) {
	if s.reporting[server] {
		return
	}
	s.reporting[server] = true
	s.host.Go(func(ctx context.Context) {
		for done := s.report(ctx, server); !done && sleep.For(ctx, retryEvery); {
			done = s.report(ctx, server)
		}
	})
}

// report tries both places once. It returns true when Raft responds again, and knows of all mail with one copy.
func (s *Service) report(ctx context.Context, server mbox.Server) (done bool) {
	p := s.pair(server)
	s.mu.Lock()
	_, wasIsolated := s.isolated[server]
	c := p.step(fsm.ProtectionRead)
	if since := s.notes.Unreported[server]; !since.IsZero() {
		c.Step, c.At = fsm.ProtectionDoubt, since.UnixMilli()
		c.Cause = "frontend " + s.host.ID + " has accepted mail while it had no contact with a leader"
	}
	s.mu.Unlock()

	record, err := p.raft(ctx, c)
	if err != nil {
		s.retryWitness(ctx, p, c)
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	_, isolated := s.isolated[server]
	switch noted := !s.notes.Unreported[server].IsZero(); {
	case wasIsolated: // mail may have been noted since the step
		delete(s.isolated, server)
		return false
	case isolated, noted && c.Step != fsm.ProtectionDoubt:
		return false
	case noted && record.Seal != 0 && s.host.State().Pair(server).Replica() != "": // the failover asks for it, or is given up
		return false
	case noted:
		delete(s.notes.Unreported, server)
		if err := saveJSON(s.notesPath(), s.notes); err != nil { // it is then reported again after a restart
			s.host.Log.Warn("cannot save the notes on synchronous replication", "err", err)
		}
	}
	delete(s.reporting, server)
	return true
}

func (s *Service) retryWitness(ctx context.Context, p pair, c fsm.ChangeProtection) {
	local := recordOf(s.host.State(), p.backend)
	if local.Witness == "" {
		return
	}
	record, err := p.witness(local.Witness)(ctx, c)

	s.mu.Lock()
	defer s.mu.Unlock()
	if state, isolated := s.isolated[p.backend]; isolated {
		state.noWitness = err != nil || record.Seal != 0 && local.Strict
		s.isolated[p.backend] = state
	}
}

// watchLeader stops the mail of strict pairs before a delivery has to fail. Otherwise an idle frontend that has missed a failover
// would store its next message on the old server, which may be the replica by then.
func (s *Service) watchLeader(ctx context.Context) {
	const every = 5 * time.Second // an election takes less
	for leaderless := false; sleep.For(ctx, every); leaderless = s.host.Leader() == "" {
		if !leaderless || s.host.Leader() != "" {
			continue
		}

		var pairs sync.WaitGroup
		for record := range s.host.State().Protections {
			pairs.Go(func() { s.checkWithoutLeader(ctx, record) })
		}
		pairs.Wait()
	}
}

func (s *Service) checkWithoutLeader(ctx context.Context, record fsm.Protection) {
	v := s.host.State()
	if !record.Strict || !needsBarriers(v, record.Backend) {
		return
	}

	if v.SyncMode(record.Backend) == fsm.SyncRequire {
		s.suspend(record.Backend, errors.New("no leader responds"))
		return
	}
	if _, isolated := s.isolationOf(record.Backend); isolated {
		return
	}
	if other, err := s.pair(record.Backend).read(ctx, s.atWitness(record.Witness)); err != nil || other.Seal != 0 {
		s.isolate(record.Backend, true)
	}
}

// watchWitnesses finds a closed port between this frontend and a witness before the quorum is lost.
func (s *Service) watchWitnesses(ctx context.Context) {
	const every = 30 * time.Second
	for before := []string(nil); sleep.For(ctx, every); {
		var failed []string
		v := s.host.State()
		for record := range v.Protections {
			needed := record.Strict && record.Witness != "" && record.Seal == 0 && v.SyncMode(record.Backend) == fsm.SyncPrefer
			if !needed || s.host.Gone(record.Witness) {
				continue
			}
			if _, err := s.pair(record.Backend).read(ctx, s.atWitness(record.Witness)); err != nil {
				failed = append(failed, record.Witness)
			}
		}

		lasting := slices.DeleteFunc(slices.Clone(failed), func(node string) bool { return !slices.Contains(before, node) })
		s.locked(func() { s.unreachable = lasting })
		before = failed
	}
}
