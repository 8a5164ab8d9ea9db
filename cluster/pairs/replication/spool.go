package replication

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/supervisor"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// Markers never touch a spool, and no client uses a replica's. A fault there shows as refused changes or missing mailboxes.

// suspectEvery is the time between the tests of a spool that works although the symptoms last. Each costs a login.
const suspectEvery = 30 * time.Second

// faultOf explains a test. reply is the replica's to a change that it has refused, if any.
func faultOf(server mbox.Server, spool backendcheck.Spool, reply string) supervisor.SpoolFault {
	if !spool.Failing() {
		return supervisor.SpoolFault{}
	}
	reason, advice := spool.Explain(reply)
	return supervisor.SpoolFault{Reason: reason, Remedy: fmt.Sprintf("on %s, %s", server, advice)}
}

// symptoms are the signs that a spool may have failed.
type symptoms struct{ refused, late, lacks, wasClosed bool }

// spoolWatch follows one server's spool.
type spoolWatch struct {
	server   mbox.Server
	spool    backendcheck.Spool
	symptoms symptoms // of the previous round
	tested   time.Time
}

func (s spoolWatch) due(current symptoms, now time.Time) bool {
	return s.spool.Failing() || current != symptoms{} && (current != s.symptoms || now.Sub(s.tested) >= suspectEvery)
}

func (w *watcher) watchSpools(ctx context.Context) {
	backend, replica := spoolWatch{server: w.backend}, spoolWatch{server: w.replica}
	for sleep.For(ctx, roundEvery/4) {
		w.mu.Lock()
		seen, found, lag := w.progress.seen, w.found, w.lag
		wasClosed := !w.closure.since.IsZero() // also under the previous leader
		w.mu.Unlock()
		if w.paused() {
			continue
		}

		late := w.stalled() && lag.Responds() && !seen.Busy
		if lag.BackendError == "" {
			w.updateSpool(ctx, &backend, symptoms{refused: seen.Stuck, late: late, lacks: found.ahead.Count > 0, wasClosed: wasClosed})
		}
		if lag.ReplicaError == "" {
			w.updateSpool(ctx, &replica, symptoms{refused: seen.Stuck || len(seen.Refused) > 0, late: late, lacks: found.diverged.Count > 0})
		}

		fault := faultOf(w.replica, replica.spool, seen.Reply)
		w.mu.Lock()
		w.lag.SpoolError, w.lag.SpoolRemedy = fault.Reason, fault.Remedy
		w.lag.BackendSpool = faultOf(w.backend, backend.spool, "")
		w.unlockAndReport()
	}
}

// updateSpool also adopts the faults that frontends have found. A test that cannot run changes nothing.
func (w *watcher) updateSpool(ctx context.Context, s *spoolWatch, current symptoms) {
	health, now := w.cfg.Backends.Health, w.host.Now()
	due := s.due(current, now) || health.LastSpoolTest(s.server).Failing()
	s.symptoms = current
	if !due {
		return
	}

	s.tested = now
	test, err := health.RecentSpoolTest(ctx, s.server)
	if err != nil {
		return
	}

	if len(test.Unopenable()) < len(s.spool.Unopenable()) {
		w.spoolBack.Store(true)
	}
	s.spool = test.Spool
	if s.server == w.backend {
		w.recordClosure(test.OpensNothing())
	}
}

// checkSpools returns a problem if the spool of either server fails. The other results would then blame the wrong thing.
func (m *Monitor) checkSpools(ctx context.Context, backend, replica mbox.Server, seen relay.Observation) []backendcheck.Result {
	for _, s := range []struct {
		server mbox.Server
		reply  string
	}{{replica, seen.Reply}, {backend, ""}} {
		test, _ := m.cfg.Backends.Health.TestSpool(ctx, s.server) // the markers report a server that does not respond
		if f := faultOf(s.server, test.Spool, s.reply); f.Reason != "" {
			return []backendcheck.Result{{Check: "replication", Status: backendcheck.Problem,
				Detail: fmt.Sprintf("the spool of %s is failing: %s; %s", s.server, f.Reason, f.Remedy)}}
		}
	}
	return nil
}
