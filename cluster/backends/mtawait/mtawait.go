// Package mtawait decides whether a move or a switchover first waits for MTA queues.
//
// An MTA with a transport map keeps a backend's address with its queued mail, which then bypasses the frontends. Only the frontends
// know whether they have given out such an address, so each is asked.
package mtawait

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
)

var callUsage = service.Method[service.None, usage]{Name: "transport-map-usage", Access: service.Coordinators}

// inUseFor is how long a lookup counts, so that a quiet night does not hide a transport map.
const inUseFor = 24 * time.Hour

// Config connects the service to its node.
type Config struct {
	// Settle returns move.settle, and whether the configuration sets it.
	Settle  func() (wait time.Duration, explicit bool)
	DataDir string
}

// Service is one node's part in the decision.
type Service struct {
	host    *service.Host
	cfg     Config
	lookups *lookups
}

// Wait is the time before an operation starts. The zero value starts it at once.
type Wait struct {
	For    time.Duration
	Reason string // without ages, so that a plan stays the same until it is confirmed
}

// Explain returns the words for a plan, which follow "starts".
func (w Wait) Explain() string {
	return fmt.Sprintf("after %v (move.settle), so that MTA queues can empty, because %s; if all mail arrives through frontends, use --now", w.For, w.Reason)
}

// usage is a frontend's response.
type usage struct {
	Known    time.Duration `json:"uptime"`    // how far back it knows its lookups
	LookedUp bool          `json:"looked_up"` // within inUseFor
}

// frontend is what is known about one.
type frontend struct {
	id        string
	responded bool
	usage
}

// Register adds the service to a node that is being opened.
func Register(h *service.Host, cfg Config) *Service {
	s := &Service{host: h, cfg: cfg, lookups: openLookups(cfg.DataDir, h.Log)}
	h.Register(service.Service{Name: "mta-wait", Calls: []service.Call{callUsage.Handle(s.localUsage)}})
	return s
}

// NoteLookup must be called before this node gives an MTA the address of a backend.
func (s *Service) NoteLookup() { s.lookups.note(time.Now()) }

func (s *Service) localUsage(context.Context, identity.Member, service.None) (usage, error) {
	h := s.lookups.read()
	return usage{Known: time.Since(h.Since), LookedUp: time.Since(h.LastLookup) < inUseFor}, nil
}

// Needed returns the wait for an operation that is submitted now. It runs on a coordinator.
func (s *Service) Needed(ctx context.Context) Wait {
	settle, explicit := s.cfg.Settle()
	switch {
	case settle == 0:
		return Wait{}
	case explicit:
		return Wait{settle, "the configuration sets that wait"}
	}
	return decide(settle, s.askFrontends(ctx))
}

func (s *Service) askFrontends(ctx context.Context) (list []frontend) {
	ctx, cancel := context.WithTimeout(ctx, 3*service.CallTimeout)
	defer cancel()
	for _, r := range callUsage.Collect(ctx, s.host, service.Nodes(s.host.State(), backends.ServesClients), nil) {
		list = append(list, frontend{r.Node.ID, r.Err == nil, r.Out})
	}
	return list
}

// decide waits unless every frontend rules out a transport map. A lookup is named before a doubt.
func decide(settle time.Duration, frontends []frontend) Wait {
	for _, f := range frontends {
		if f.LookedUp {
			return Wait{settle, "the transport map of " + f.id + " was queried in the last day"}
		}
	}
	for _, f := range frontends {
		switch {
		case !f.responded:
			return Wait{settle, f.id + " is unreachable, and may have served a transport map"}
		case f.Known < settle:
			return Wait{settle, f.id + " has just started, and may have served a transport map before"}
		}
	}
	return Wait{}
}
