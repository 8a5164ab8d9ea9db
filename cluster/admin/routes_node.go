package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"

	"murder/internal/mbox"
)

// NodeRoutes are the routes that a node serves from the cluster and its map.
func NodeRoutes(n Node) []Route {
	h := handler{node: n, lists: make(chan struct{}, maxLists), listAge: listAge}
	return slices.Concat(h.healthRoutes(), h.clusterRoutes(), h.memberRoutes(), h.mapRoutes())
}

func (h handler) healthRoutes() []Route {
	return []Route{
		CheckLive.HandleRaw(health(func(*http.Request) (Health, error) { return h.node.Live(), nil })),
		CheckReady.HandleRaw(health(h.ready)),
		CheckCluster.HandleRaw(health(func(r *http.Request) (Health, error) { return h.node.Healthy(r.Context()), nil })),
	}
}

func (h handler) clusterRoutes() []Route {
	return []Route{
		GetStatus.Handle(func(ctx context.Context, _ None) (Status, error) { return h.node.Status(ctx), nil }),
		GetDigest.Handle(func(ctx context.Context, _ None) (DigestReport, error) { return h.node.Digest(ctx) }),
		ListFindings.Handle(func(ctx context.Context, _ None) ([]Finding, error) { return h.node.Findings(ctx), nil }),
		InitCluster.Handle(h.node.Init),
		JoinCluster.Handle(func(ctx context.Context, req JoinRequest) (None, error) {
			return None{}, h.node.JoinWithin(ctx, req.Token, req.Timeout)
		}),
		CreateToken.Handle(h.node.CreateToken),
		ListTokens.Handle(func(context.Context, None) ([]TokenInfo, error) { return h.node.Tokens(), nil }),
		RevokeToken.HandleRequest(byID(func(ctx context.Context, id string, _ *http.Request) error { return h.node.RevokeToken(ctx, id) })),
		TransferLeader.Handle(func(ctx context.Context, req TransferRequest) (None, error) {
			return None{}, h.node.Transfer(ctx, req.To)
		}),
		FinalizeVersion.Handle(func(ctx context.Context, _ None) (FinalizeAnswer, error) { return h.node.Finalize(ctx) }),
		RotateKeys.Handle(h.node.RotateKeys),
	}
}

func (h handler) memberRoutes() []Route {
	return []Route{
		PromoteNode.HandleRequest(byID(func(ctx context.Context, id string, r *http.Request) error {
			return h.node.Promote(ctx, id, r.URL.Query().Has("force"))
		})),
		DemoteNode.HandleRequest(byID(func(ctx context.Context, id string, r *http.Request) error {
			return h.node.Demote(ctx, id, r.URL.Query()["voter"]...)
		})),
		RemoveNode.HandleRequest(byID(func(ctx context.Context, id string, r *http.Request) error {
			return h.node.Remove(ctx, id, r.URL.Query()["voter"]...)
		})),
		SetAddress.HandleRequest(func(ctx context.Context, r *http.Request, req AddressRequest) (None, error) {
			return None{}, h.node.SetAddress(ctx, r.PathValue("id"), req.Address)
		}),
		DrainNode.HandleRequest(byID(func(ctx context.Context, id string, _ *http.Request) error { return h.node.Drain(ctx, id) })),
		UndrainNode.HandleRequest(byID(func(ctx context.Context, id string, _ *http.Request) error { return h.node.Undrain(ctx, id) })),
	}
}

// byID adapts an action on the {id} of the path that has neither request nor response.
func byID(f func(ctx context.Context, id string, r *http.Request) error) func(context.Context, *http.Request, None) (None, error) {
	return func(ctx context.Context, r *http.Request, _ None) (None, error) {
		return None{}, f(ctx, r.PathValue("id"), r)
	}
}

func (h handler) mapRoutes() []Route {
	return []Route{
		ListMailboxes.HandleRequest(h.mailboxes),
		streamMailboxes.HandleRaw(h.mailboxStream),
		streamChanges.HandleRaw(h.watch),
		GetMailbox.HandleRequest(h.mailbox),
		GetDetail.HandleRequest(h.detail),
		GetHistory.HandleRequest(func(_ context.Context, r *http.Request, _ None) ([]Event, error) {
			return h.node.History(mbox.Name(r.PathValue("name"))), nil
		}),
		ListConflicts.HandleRequest(func(_ context.Context, r *http.Request, _ None) ([]Conflict, error) {
			switch pair := r.URL.Query()["between"]; len(pair) {
			case 0:
				return h.node.Conflicts(), nil
			case 2:
				return h.node.ConflictsBetween(mbox.Server(pair[0]), mbox.Server(pair[1])), nil
			default:
				return nil, badQuery("between", pair[0], "exactly two backends")
			}
		}),
		ListReservations.Handle(func(context.Context, None) ([]Reservation, error) { return h.node.Reservations(), nil }),
		RepairRecord.Handle(h.node.Repair),
		downloadBackup.HandleRaw(patient(workEvery, h.backup)),
		restoreBackup.HandleRequest(func(ctx context.Context, r *http.Request, _ None) (RestoreReport, error) {
			text := cmp.Or(r.URL.Query().Get("as_of"), "0")
			index, err := strconv.ParseUint(text, 10, 64)
			if err != nil {
				return RestoreReport{}, badQuery("as_of", text, "a log index")
			}
			return h.node.RestoreAsOf(ctx, r.Body, r.URL.Query().Has("apply"), index)
		}),
	}
}
