package failover

import (
	"context"
	"fmt"
	"sync"
	"time"

	"murder/cluster/backends"
	"murder/cluster/jobs"
	"murder/fsm"
	"murder/internal/mbox"
)

// staleTest is how long a test of a server is relied on. A job can wait much longer, as for a quorum.
const staleTest = 3 * time.Second

// askWitnesses queries every node. Of those that do not respond, only frontends count: a coordinator that is cut off has no use
// for a backend, and an agent dies with its own.
func (s *Service) askWitnesses(ctx context.Context, backend mbox.Server) (witnesses, error) {
	contacts, silent, err := s.cfg.Backends.Health.Contacts(ctx, backend)
	w := witnesses{contacts: contacts}
	for n := range s.host.State().Nodes {
		_, isSilent := silent[n.ID]
		if isSilent && backends.ServesClients(n) && n.State != fsm.NodeDraining && !backends.Exited(s.host.Network, n) {
			w.unheard = append(w.unheard, n.ID)
		}
	}
	return w, err
}

// fenceUnattended fences the backend of an automatic failover, and returns nil if it may be powered off now. The tests come
// first, because a fence ends the sessions of a backend that has recovered.
func (s *Service) fenceUnattended(ctx context.Context, t *jobs.Task, p params) error {
	if err := s.recheck(ctx, t, p); err != nil {
		return err
	}

	checked := time.Now()
	if err := s.setFence(ctx, p.Backend, p.Replica); err != nil {
		return jobs.Postpone(retryDelay, err)
	}
	if time.Since(checked) > staleTest {
		return s.recheck(ctx, t, p)
	}
	return nil
}

// recheck returns the job's result if the leader's decision no longer holds.
func (s *Service) recheck(ctx context.Context, t *jobs.Task, p params) error {
	look, err := s.takeLastLook(ctx, p, s.host.Now().Sub(time.Unix(t.Job.Created, 0)))
	if err != nil {
		return jobs.Postpone(retryDelay, err)
	}
	if err := t.Continue(); err != nil {
		return err
	}

	cancel, why := look.obstacle(s.host.State())
	switch {
	case cancel:
		s.host.Log.Warn("automatic failover canceled", "backend", p.Backend, "err", why)
		return s.giveUp(ctx, p, jobs.Aborted(why.Error()))
	case why != nil:
		return jobs.Postpone(retryDelay, fmt.Errorf("waiting, because %w; repair that, or see the plan of murderctl backend fail-over %s", why, p.Backend))
	}
	return nil
}

func (s *Service) takeLastLook(ctx context.Context, p params, age time.Duration) (look lastLook, err error) {
	look.age = age
	var wg sync.WaitGroup
	wg.Go(func() { look.backend = s.liveness(ctx, p.Backend, age > staleTest) }) // otherwise the plan has just waited for a greeting
	wg.Go(func() { look.witnesses, err = s.askWitnesses(ctx, p.Backend) })
	wg.Wait()

	if look.backend.greets() {
		look.opensNothing = s.opensNothing(ctx, p.Backend)
	}
	look.replica = s.liveness(ctx, p.Replica, true) // last, because a working server responds at once
	return look, err
}
