package syncrep

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/identity"
	"murder/cluster/lead"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	callSuspended = "sync-suspended"
	gatherEvery   = time.Second
	// testEvery is the time between the leader's own barriers, which find a fault before a client does.
	testEvery = 5 * time.Second
)

// ErrUntested is the result of Check before the leader's first barrier has ended.
var ErrUntested = errors.New("it has not been tested yet")

// suspension is a backend for whose replica a frontend no longer waits.
type suspension struct {
	Node    string      `json:"node"`
	Backend mbox.Server `json:"backend"`
	Cause   string      `json:"cause"`
}

// watched is what a leader knows. Service.mu guards it.
type watched struct {
	tests       map[mbox.Server]error // the result of the last barrier
	suspensions []suspension
	stopped     map[string]time.Time // since when each frontend is known not to run
}

// Check returns nil if barriers pass for a backend, and no frontend has suspended it. Only the leader knows that.
func (s *Service) Check(backend mbox.Server) error {
	if err := roleObstacle(s.host.State(), backend); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watched == nil {
		return errors.New("the leader does not respond, and replication needs one")
	}
	for _, x := range s.watched.suspensions {
		if x.Backend == backend {
			return fmt.Errorf("%s reports that %s", x.Node, x.Cause)
		}
	}
	if err, known := s.watched.tests[backend]; known {
		return err
	}
	return ErrUntested
}

func (s *Service) lead(ctx context.Context, _ *lead.Term) {
	var tests sync.WaitGroup
	defer tests.Wait()
	w := &watched{tests: map[mbox.Server]error{}}
	s.locked(func() { s.watched = w })
	defer s.locked(func() { s.watched = nil })

	for pause := time.Duration(0); sleep(ctx, pause); pause = gatherEvery {
		backends := synchronousBackends(s.host.State())
		if len(backends) == 0 {
			s.locked(func() { w.stopped = nil })
			continue
		}
		// Doctor reports a node that does not respond.
		suspensions, missing, _ := service.Gather[suspension](ctx, s.host, callSuspended, nil)
		stopped := stoppedFrontends(s.host.State(), missing, w.stopped)

		s.mu.Lock()
		w.suspensions, w.stopped = suspensions, stopped
		for _, backend := range backends {
			if _, running := w.tests[backend]; !running {
				w.tests[backend] = ErrUntested
				tests.Go(func() { s.test(ctx, w, backend) })
			}
		}
		s.mu.Unlock()
	}
}

func synchronousBackends(v *fsm.View) (list []mbox.Server) {
	for backend := range v.Replicas {
		if needsBarriers(v, backend) {
			list = append(list, backend)
		}
	}
	return list
}

func (s *Service) test(ctx context.Context, w *watched, backend mbox.Server) {
	defer s.locked(func() { delete(w.tests, backend) })
	for more := true; more && needsBarriers(s.host.State(), backend); {
		err := s.cfg.Barrier(ctx, backend)
		s.locked(func() { w.tests[backend] = err })

		pause := testEvery
		if err != nil {
			pause = retryEvery
		}
		more = sleep(ctx, pause)
	}
}

func (s *Service) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

func (s *Service) listSuspended(context.Context, identity.Member, service.None) (list []suspension, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for backend, cause := range s.suspended {
		list = append(list, suspension{s.host.ID, backend, cause.Error()})
	}
	return list, nil
}

// findings stand in for the leader's while there is none. No relay works then.
func (s *Service) findings() (list []admin.Finding) {
	if s.host.Leader() != "" {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for backend := range s.suspended {
		f := Finding(backend, s.mode(backend), s.host.ID+" has no contact with a leader, and replication needs one")
		f.Next = "restore the quorum, or the network of " + s.host.ID + "; the mode cannot be changed without a leader"
		list = append(list, f)
	}
	return list
}

// Finding reports a backend for which no barrier passes.
func Finding(backend mbox.Server, mode fsm.SyncMode, cause string) admin.Finding {
	f := admin.Finding{Level: admin.LevelProblem, Kind: "sync", Subject: string(backend),
		Detail: fmt.Sprintf("synchronous replication from %s does not work: %s", backend, cause),
		Impact: fmt.Sprintf("New mail on %s is acknowledged before it has a second copy.", backend),
		Next:   "murderctl backend check " + admin.ShellWord(backend)}
	if mode == fsm.SyncRequire {
		f.Urgency, f.Impact = admin.UrgencyNow, fmt.Sprintf("All mail for %s is deferred, and its users cannot save, copy or move messages.", backend)
		f.Next = "restore its replication; or to accept mail without a second copy: " + RelaxCommand(backend)
	}
	return f
}

// RelaxCommand returns the command that lets a backend accept mail without a working replica.
func RelaxCommand(backend mbox.Server) string {
	return "murderctl backend replica sync " + admin.ShellWord(backend) + " prefer"
}
