// Package plans makes --yes apply the plan that was shown. A node caches the digest of the last plan that each
// operator saw for each command. When the command is repeated with --yes, its plan must have the same digest.
//
// The cache is in one node's memory. It covers the time between two commands; the time between the check and the
// change is covered by the conditional write of each command.
package plans

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"

	"murder/cluster/admin"
)

const (
	lifetime = time.Hour
	maxPlans = 250_000 // enough to preview every possible conflict one by one
)

// Steps in the life of a plan.
const (
	Show  = "show"  // the operator is looking at it
	Check = "check" // the operator wants to apply it
	Done  = "done"  // it was applied
)

// PlanRequest reports one step.
type PlanRequest struct {
	Step    string `json:"step"`
	By      string `json:"by,omitempty"`
	Command string `json:"command"`
	Subject string `json:"subject,omitempty"`
	Digest  string `json:"digest,omitempty"`
	AsOf    uint64 `json:"as_of,omitempty"` // see admin.Plan
}

// PlanVerdict is the result of a Check.
type PlanVerdict struct {
	// Changed means that another plan was shown. Nothing may be applied, and the new plan now counts as shown.
	Changed bool `json:"changed"`
	// AsOf is set if the plan has changed twice in a row but supports admin.Plan.AsOf. On a busy cluster such a plan
	// is never the same twice, so the one that was shown last may be applied, as of this index.
	AsOf uint64 `json:"as_of,omitempty"`
}

// Cache holds the plans that were shown. The zero value is ready to use.
type Cache struct {
	mu    sync.Mutex
	shown map[[sha256.Size]byte]entry // keys and digests are hashed, so that an entry has a fixed size
	swept time.Time
}

type entry struct {
	digest  [sha256.Size]byte
	asOf    uint64
	at      time.Time
	refused bool // it was shown by a failed Check
}

// report is the endpoint of Report.
var report = admin.Endpoint[PlanRequest, PlanVerdict]{Method: "POST", Path: "/v1/plans", ReadOnly: true, Access: admin.AccessAdmin,
	Summary: "Cache the digest of a plan for an hour (step `show`), compare it before applying (`check`), or drop it (`done`)."}

// Routes is the cache's part of the admin API.
func Routes(c *Cache) []admin.Route {
	return []admin.Route{report.Handle(func(_ context.Context, req PlanRequest) (PlanVerdict, error) {
		return c.step(req, time.Now())
	})}
}

// Report sends one step of a plan to a node.
func Report(ctx context.Context, client *admin.Client, step, operator string, p admin.Plan) (PlanVerdict, error) {
	return report.Call(ctx, client,
		PlanRequest{Step: step, By: operator, Command: p.Command, Subject: p.Subject, Digest: p.Digest(), AsOf: p.AsOf})
}

func (c *Cache) step(req PlanRequest, now time.Time) (PlanVerdict, error) {
	key := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", req.By, req.Command, req.Subject))
	next := entry{digest: sha256.Sum256([]byte(req.Digest)), asOf: req.AsOf, at: now}
	expired := func(_ [sha256.Size]byte, e entry) bool { return now.Sub(e.at) > lifetime }

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shown == nil {
		c.shown = make(map[[sha256.Size]byte]entry)
	}
	if now.Sub(c.swept) > time.Minute {
		maps.DeleteFunc(c.shown, expired)
		c.swept = now
	}
	last, known := c.shown[key]
	switch req.Step {
	case Show:
		if !known && len(c.shown) >= maxPlans {
			return PlanVerdict{}, &admin.Error{Code: http.StatusTooManyRequests, Message: fmt.Sprintf("this node already caches %d plans", maxPlans),
				Hint: "they expire after an hour; use another node"}
		}
		c.shown[key] = next
	case Check:
		switch {
		case !known || expired(key, last) || last.digest == next.digest:
		case last.refused && last.asOf > 0:
			return PlanVerdict{AsOf: last.asOf}, nil
		default:
			next.refused = true
			c.shown[key] = next
			return PlanVerdict{Changed: true}, nil
		}
	case Done:
		delete(c.shown, key)
	default:
		return PlanVerdict{}, &admin.Error{Code: http.StatusBadRequest, Message: fmt.Sprintf("unknown step %q: want show, check or done", req.Step)}
	}
	return PlanVerdict{}, nil
}
