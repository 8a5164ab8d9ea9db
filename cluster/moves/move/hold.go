package move

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/locate"
	"murder/internal/mbox"
)

var callConfirm = service.Method[uint64, service.None]{Name: "hold-confirm", Access: service.Coordinators}

// confirmLimit bounds the time for which an unresponsive frontend keeps a user waiting. It exceeds the grace of locate.Evict.
const confirmLimit = 5 * time.Second

// registerHolds adds the service that confirms holds. A hold is a step of the move in the replicated state; package locate
// says what it means for clients. occupants lists this node's sessions.
func registerHolds(h *service.Host, occupants locate.Occupants) {
	confirm := func(ctx context.Context, _ identity.Member, index uint64) (service.None, error) {
		ctx, cancel := context.WithTimeout(ctx, confirmLimit)
		defer cancel()
		if err := h.AwaitIndex(ctx, index, confirmLimit); err != nil {
			return nil, err
		}
		v := h.State()
		return nil, locate.Evict(ctx, occupants(func(name mbox.Name) bool { return locate.Held(v, name) }))
	}
	h.Register(service.Service{Name: "hold", Calls: []service.Call{callConfirm.Handle(confirm)}})
}

// confirmHold returns nil when every frontend knows of the hold on root and has ended its sessions there. The hold must be in
// this coordinator's state. A frontend that is drained or has exited need not respond.
func confirmHold(ctx context.Context, h *service.Host, root mbox.Name, source mbox.Server) error {
	ctx, cancel := context.WithTimeout(ctx, confirmLimit)
	defer cancel()
	v := h.State()
	if !locate.Held(v, root) {
		return fmt.Errorf("%s is not held at %s", root, source)
	}

	failures := service.Parallel(service.Nodes(v, backends.ServesClients), func(node fsm.Node) error {
		_, err := callConfirm.Call(ctx, h, node, v.Index())
		if err == nil || node.State == fsm.NodeDraining || backends.Exited(h.Network, node) {
			return nil
		}
		return fmt.Errorf("%s did not confirm the hold (%w); repair or stop it, or run murderctl node remove %[1]s", node.ID, err)
	})
	return errors.Join(slices.Collect(failures)...)
}
