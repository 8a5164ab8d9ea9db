package backends

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"murder/cluster/service"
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

// gatherProbes is service.Gather for a probeQuery. Frontends that may have run out of time try again with enough for a slow backend.
func gatherProbes[T any](ctx context.Context, h *service.Host, call string, q probeQuery, failed func(T) bool) ([]T, error) {
	began := time.Now()
	replies, err := h.AskAll(ctx, call, q)
	q.Patient = time.Since(began) >= probeTimeout

	ctx, cancel := context.WithTimeout(ctx, q.limit()+service.CallTimeout)
	defer cancel()
	results := make([][]T, len(replies))
	var wg sync.WaitGroup
	for i, reply := range replies {
		_ = json.Unmarshal(reply.Body, &results[i]) // a node that is down has no result
		node, _ := h.State().Node(reply.Node)
		if q.Patient && slices.ContainsFunc(results[i], failed) {
			wg.Go(func() {
				var second []T
				if err := h.Call(ctx, reply.Node, node.Address, call, q, &second); err == nil {
					results[i] = second
				}
			})
		}
	}
	wg.Wait()
	return slices.Concat(results...), err
}
