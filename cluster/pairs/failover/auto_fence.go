package failover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"murder/cluster/backends"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/mbox"
)

// staleTest is how long a test of a server is relied on. A job can wait much longer, as for a quorum.
const staleTest = 3 * time.Second

// staleDecision is the same for the leader's decision about a synchronous pair, whose mail is safe even if the backend is back.
const staleDecision = 10 * time.Second

// askWitnesses queries every node that is not absent. Of those that do not respond, only frontends count: a coordinator that is
// cut off has no use for a backend, and an agent dies with its own.
func (s *Service) askWitnesses(ctx context.Context, backend mbox.Server, absent []string) decide.Witnesses {
	contacts, silent := s.cfg.Backends.Health.Contacts(ctx, backend, absent...)
	w := decide.Witnesses{Contacts: contacts}
	for n := range s.host.State().Nodes {
		if !slices.Contains(silent, n.ID) || !backends.ServesClients(n) || n.State == fsm.NodeDraining {
			continue
		}
		if slices.Contains(absent, n.ID) || !backends.Exited(s.host.Network, n) {
			w.Unheard = append(w.Unheard, n.ID)
		}
	}
	return w
}

// fenceUnattended fences the backend of an automatic failover, and returns nil if it may be powered off now. The tests come
// first, because a fence ends the sessions of a backend that has recovered.
func (s *Service) fenceUnattended(ctx context.Context, t *jobs.Task, p pairjob.Params) error {
	if err := s.recheck(ctx, t, p); err != nil {
		return err
	}

	checked := time.Now()
	if err := pairjob.SetFence(ctx, s.host, p.Backend, p.Replica); err != nil {
		return jobs.Postpone(pairjob.RetryDelay, err)
	}
	if time.Since(checked) > staleTest {
		return s.recheck(ctx, t, p)
	}
	return nil
}

// recheck returns the job's result if the leader's decision no longer holds.
func (s *Service) recheck(ctx context.Context, t *jobs.Task, p pairjob.Params) error {
	look := s.takeLastLook(ctx, p, s.host.Now().Sub(time.Unix(t.Job.Created, 0)))
	if err := t.Continue(); err != nil {
		return err
	}

	cancel, why := look.Obstacle(s.host.State())
	switch {
	case cancel:
		s.host.Log.Warn("automatic failover canceled", "backend", p.Backend, "err", why)
		return s.giveUp(ctx, p, jobs.Aborted(why.Error()))
	case why != nil:
		return jobs.Postpone(pairjob.RetryDelay, fmt.Errorf("waiting, because %w; repair that, or see the plan of murderctl backend fail-over %s", why, p.Backend))
	}
	return nil
}

func (s *Service) takeLastLook(ctx context.Context, p pairjob.Params, age time.Duration) decide.LastLook {
	look := decide.LastLook{Age: age, Backend: decide.Liveness{Server: p.Backend}}
	if v := s.host.State(); !decide.IsRecorded(v, p.Backend) || age > staleDecision {
		patient := age > staleTest // otherwise the leader has just waited for a greeting
		var wg sync.WaitGroup
		wg.Go(func() { look.Backend = s.liveness(ctx, p.Backend, patient, ignoredAgents(v, p.Backend)...) })
		wg.Go(func() { look.Witnesses = s.askWitnesses(ctx, p.Backend, nil) })
		wg.Wait()
	}

	if look.Backend.Greets() {
		look.OpensNothing = s.opensNothing(ctx, p.Backend)
	}
	look.Replica = s.liveness(ctx, p.Replica, true) // last, because a working server responds at once
	return look
}
