// Package removal finds out whether this node has been removed from its cluster. Such a node no longer receives locks, so it must
// refuse logins. One that has only lost its quorum or its certificate must keep serving, so it takes a coordinator's refusal.
package removal

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/identity"
	"murder/cluster/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

const (
	checkEvery = 200 * time.Millisecond
	askEvery   = time.Second

	// markerFile keeps the result for a start at which no coordinator is reachable.
	markerFile = "removed"
	// refusalText is in the refusal of every release (cluster.Node.admit). The protocol has no code for it.
	refusalText = "has been removed"
)

var errRemoved = errors.New("this node has been removed from its cluster: stop it, or empty its data directory and join it again")

// Service watches this node's membership. Call Register before the node starts.
type Service struct {
	host    *service.Host
	marker  string
	removed atomic.Bool
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, dataDir string) {
	s.host, s.marker = h, filepath.Join(dataDir, markerFile)
	_, err := os.Stat(s.marker)
	s.removed.Store(err == nil)
	h.Register(service.Service{Name: "removal", Run: s.watch})
}

// Err returns an error if this node has been removed.
func (s *Service) Err() error {
	if s.removed.Load() {
		return errRemoved
	}
	return nil
}

func (s *Service) watch(ctx context.Context) {
	for {
		pause := checkEvery
		_, registered := s.host.State().Node(s.host.ID)
		if removed := s.removed.Load(); removed || !registered || s.host.Leader() == "" {
			s.set(s.ask(ctx).removed(removed))
			pause = askEvery
		}

		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// responses counts how the coordinators treat this node.
type responses struct {
	accepted, refused int
	leaderAccepted    bool
}

// removed allows for a coordinator whose map is behind: it may know neither of this node's join nor of its removal.
func (r responses) removed(before bool) bool {
	return !r.leaderAccepted && (before || r.refused > r.accepted)
}

func (s *Service) ask(ctx context.Context) (r responses) {
	if _, err := s.host.Leading(); err == nil {
		return responses{leaderAccepted: true}
	}
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for n := range s.host.State().Nodes {
		if n.Role != fsm.RoleCoordinator || n.ID == s.host.ID {
			continue
		}
		wg.Go(func() {
			var status admin.NodeStatus
			err := s.host.Call(ctx, n.ID, n.Address, "status", service.None(nil), &status)

			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil && status.Synced: // without a complete map it accepts any node
				r.accepted++
				r.leaderAccepted = r.leaderAccepted || status.Leader == n.ID
			case isRemoval(err):
				r.refused++
			}
		})
	}
	wg.Wait()
	return r
}

func isRemoval(err error) bool {
	f, ok := errors.AsType[*outcome.Failure](err)
	return ok && f.Class == outcome.ClassRefused && strings.Contains(f.Text, refusalText)
}

func (s *Service) set(removed bool) {
	before := s.removed.Swap(removed)
	if before == removed {
		return
	}

	var err error
	if removed {
		s.host.Log.Error("refusing all logins", "err", errRemoved)
		err = identity.WriteFile(s.marker, []byte(errRemoved.Error()+"\n"), 0o644)
	} else {
		s.host.Log.Info("accepting logins again: the leader has confirmed this node's membership")
		err = os.Remove(s.marker)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.host.Log.Warn("cannot save this node's membership for its next start", "err", err)
	}
}
