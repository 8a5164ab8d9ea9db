// Package removal tells a node that it has been removed from its cluster. Such a node no longer receives locks or changes of the map,
// so it must refuse logins and defer mail. One that has only lost its quorum must keep serving, so it takes a coordinator's verdict.
// The cluster lists a removed node until it, or an operator, confirms that it no longer serves.
package removal

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
)

const (
	checkEvery = 200 * time.Millisecond
	askEvery   = time.Second

	// markerFile keeps the result for a start at which no coordinator is reachable.
	markerFile = "removed"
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
	h.Register(service.Service{Name: "removal", Core: true, Run: s.watch})
}

// Err returns an error if this node has been removed.
func (s *Service) Err() error {
	if s.removed.Load() {
		return errRemoved
	}
	return nil
}

func (s *Service) watch(ctx context.Context) {
	var req request
	for {
		rec, registered := s.host.State().Node(s.host.ID)
		// While a new node replays the log, the record can be that of a former node with its ID.
		if rec.Index > s.host.Port.Keys.Load().Self.Admission {
			req.Registered = rec.Index
		}

		pause := checkEvery
		req.Suspended = s.removed.Load()
		if req.Suspended || !registered || s.host.Leader() == "" {
			_, err := os.Stat(s.marker)
			req.Saved = req.Suspended && err == nil
			s.set(isRemoved(s.askAll(ctx, req), req.Suspended))
			if s.removed.Load() == req.Suspended { // a change is confirmed sooner
				pause = askEvery
			}
		}

		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// askAll returns a verdict for each of the other coordinators.
func (s *Service) askAll(ctx context.Context, req request) []verdict {
	if _, err := s.host.Leading(); err == nil {
		return []verdict{member}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	addrs := s.host.Coordinators()
	verdicts := make([]verdict, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			verdicts[i] = ask(ctx, s.host.Port, addr, req)
			if verdicts[i] == removed && !req.Suspended { // do not admit users while an unreachable coordinator times out
				cancel()
			}
		})
	}
	wg.Wait()
	return verdicts
}

func isRemoved(verdicts []verdict, before bool) bool {
	return !slices.Contains(verdicts, member) && (before || slices.Contains(verdicts, removed))
}

func (s *Service) set(now bool) {
	before := s.removed.Swap(now)
	if before == now {
		return
	}

	var err error
	if now {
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
