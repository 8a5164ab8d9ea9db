package backends

import (
	"context"
	"slices"
	"time"

	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
)

// probeTimeout ends before AskAll does, so that a frontend that cannot connect is not taken for one that is down.
const probeTimeout = 5 * service.CallTimeout / 2

// probeQuery has a frontend connect to a backend.
type probeQuery struct {
	query
	Patient bool `json:"patient,omitempty"`
}

func (q probeQuery) limit() time.Duration {
	if q.Patient {
		return 2 * backend.LoginLimit // IMAP and LMTP
	}
	return probeTimeout
}

// gatherProbes is service.Survey for a probeQuery. Frontends that may have run out of time try again with enough for a slow backend.
func gatherProbes[T any](ctx context.Context, h *service.Host, call service.Method[probeQuery, []T], q probeQuery, failed func(T) bool) (all []T) {
	began := time.Now()
	replies := call.AskAll(ctx, h, q)
	q.Patient = time.Since(began) >= probeTimeout

	results := make(map[string][]T) // a node that is down has none
	var again []fsm.Node
	for _, r := range replies {
		results[r.Node.ID] = r.Out
		if q.Patient && slices.ContainsFunc(r.Out, failed) {
			again = append(again, r.Node)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, q.limit()+service.CallTimeout)
	defer cancel()
	for r := range call.Each(ctx, h, again, q) {
		if r.Err == nil {
			results[r.Node.ID] = r.Out
		}
	}

	for _, r := range replies {
		all = append(all, results[r.Node.ID]...)
	}
	return all
}
