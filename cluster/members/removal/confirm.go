package removal

import (
	"context"
	"net/http"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/members/membership"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

// confirm records that the removed nodes that match no longer serve.
func confirm(ctx context.Context, h *service.Host, match func(admin.RemovedNode) bool) error {
	ctx, cancel := commit.WithDeadline(ctx)
	defer cancel()
	for _, n := range membership.Unconfirmed(h.State()) {
		if !match(n) {
			continue
		}
		if _, err := membership.CallChange.Leader(ctx, h, membership.Request{Do: "stopped", Node: n.ID, Admission: n.Admission}); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) unconfirmed(ctx context.Context) ([]admin.RemovedNode, error) {
	if !s.host.Member() {
		return nil, service.ErrNotMember
	}
	if _, err := s.host.Barrier(ctx); err != nil {
		return nil, err
	}

	v := s.host.State()
	if v.ClusterVersion() < fsm.Version6 {
		return nil, outcome.Refuse("removals are confirmed from cluster version 6: upgrade all nodes, then run murderctl cluster finalize")
	}
	return membership.Unconfirmed(v), nil
}

func (s *Service) confirmStopped(ctx context.Context, id string) error {
	list, err := s.unconfirmed(ctx)
	if err != nil {
		return err
	}

	match := func(n admin.RemovedNode) bool { return n.ID == id }
	if !slices.ContainsFunc(list, match) {
		return &admin.Error{Code: http.StatusNotFound, Message: "node " + id + " has no unconfirmed removal", Hint: "murderctl node removed lists them"}
	}
	return confirm(ctx, s.host, match)
}

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		admin.ListRemoved.Handle(func(ctx context.Context, _ admin.None) ([]admin.RemovedNode, error) {
			return s.unconfirmed(ctx)
		}),
		admin.ConfirmRemoved.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (admin.None, error) {
			return admin.None{}, s.confirmStopped(ctx, r.PathValue("id"))
		}),
	}
}
