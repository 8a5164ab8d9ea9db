package sessions

import (
	"context"
	"slices"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
)

var callCloseBlocking = service.Method[blockedOwners, service.None]{Name: "close-blocking-sessions", NotToAgents: true}

// blockedOwners are those whose replication waits for a lock on a backend. "" stands for the shared mailboxes.
type blockedOwners struct {
	Backend mbox.Server   `json:"backend"`
	Owners  []mbox.UserID `json:"owners"`
}

// CloseBlocking has every node close the sessions that may hold such a lock. The caller repeats it while replication waits.
func (s *Service) CloseBlocking(ctx context.Context, backend mbox.Server, owners []mbox.UserID) {
	callCloseBlocking.AskAll(ctx, s.host, blockedOwners{backend, owners})
}

func (s *Service) closeBlockingLocal(_ context.Context, _ identity.Member, req blockedOwners) (service.None, error) {
	v := s.host.State()
	locked := func(name mbox.Name) bool {
		if !slices.Contains(req.Owners, s.namespace.SyncOwner(name)) {
			return false
		}
		e, known := v.Get(name)
		return known && e.Location.Server() == req.Backend
	}

	closed := 0
	for _, server := range s.local() {
		if server.CloseBlocking != nil {
			closed += server.CloseBlocking(locked)
		}
	}
	if closed > 0 {
		s.host.Log.Warn("closed sessions that may block replication", "sessions", closed, "backend", req.Backend, "users", req.Owners)
	}
	return nil, nil
}
