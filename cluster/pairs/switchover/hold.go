package switchover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/locate"
	"murder/internal/mbox"
)

var (
	callReady = service.Method[call, bool]{Name: "switchover-ready", Access: service.Coordinators}
	callHold  = service.Method[call, []mbox.Name]{Name: "switchover-hold", Access: service.Coordinators}
)

const (
	// leaveLimit ends before locate.Evict would disconnect a busy session, whose command Cyrus would then complete unobserved.
	leaveLimit = 900 * time.Millisecond
	// confirmLimit is how long a frontend's running commands may keep all other users waiting.
	confirmLimit = 5 * time.Second
	// maxInUse limits the mailboxes that a frontend names for a last comparison.
	maxInUse = 256
)

var errExited = errors.New("it refuses connections")

// call is a request to a frontend about a server, which it handles once its map has reached Index.
type call struct {
	Server mbox.Server `json:"server"`
	Index  uint64      `json:"index"`
}

// askFrontends returns the response of every node that serves clients, except coordinators whose process has exited.
//
// A stopped frontend is an error. If it later starts without a leader, it delivers by its saved map, and the old server accepts
// that mail. So does one behind a firewall that rejects connections, which looks the same from here.
func askFrontends[T bool | []mbox.Name](ctx context.Context, h *service.Host, m service.Method[call, T], c call) (all []T, err error) {
	v := h.State()
	c.Index = v.Index()
	replies := service.Parallel(service.Nodes(v, backends.ServesClients), func(node fsm.Node) (r service.Reply[T]) {
		r.Node = node
		r.Out, r.Err = m.Call(ctx, h, node, c)
		if r.Err != nil && backends.Exited(h.Network, node) {
			r.Err = errExited
		}
		return r
	})

	for r := range replies {
		switch exited := errors.Is(r.Err, errExited); {
		case exited && r.Node.Role != fsm.RoleFrontend:
			continue
		case exited:
			r.Err = fmt.Errorf("%w: start it, or if it is gone permanently, run murderctl node remove %s", r.Err, r.Node.ID)
		}
		if all = append(all, r.Out); r.Err != nil {
			err = errors.Join(err, fmt.Errorf("frontend %s: %w", r.Node.ID, r.Err))
		}
	}
	return all, err
}

// ready tests that this frontend can use the replica, and returns Config.Socketmap.
func (s *Service) ready(ctx context.Context, _ identity.Member, c call) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, readyLimit)
	defer cancel()
	if err := s.host.AwaitIndex(ctx, c.Index, confirmLimit); err != nil {
		return false, err
	}
	if err := s.cfg.Backends.TryBackend(ctx, c.Server); err != nil {
		return false, fmt.Errorf("%w; run murderctl backend check %s", err, c.Server)
	}
	return s.cfg.Socketmap, nil
}

// confirmHold returns when nothing that this frontend has sent can change the backend any more. It names some of the mailboxes
// that were in use.
func (s *Service) confirmHold(ctx context.Context, _ identity.Member, c call) (inUse []mbox.Name, err error) {
	ctx, cancel := context.WithTimeout(ctx, confirmLimit)
	defer cancel()
	if err := s.host.AwaitIndex(ctx, c.Index, confirmLimit); err != nil {
		return nil, err
	}
	v := s.host.State()
	if !v.OffLimits(c.Server) {
		return nil, errors.New("the hold has ended")
	}
	occupants := s.cfg.Occupants(func(name mbox.Name) bool {
		found := locate.In(v, name)
		held := found.Held && found.Server() == c.Server
		if held && len(inUse) < maxInUse {
			inUse = append(inUse, name)
		}
		return held
	})
	leaving, stop := context.WithTimeout(ctx, leaveLimit)
	defer stop()
	_ = locate.Evict(leaving, occupants) // those that stay lose their connection next
	return inUse, s.cfg.Backends.DrainConnections(ctx, c.Server)
}
