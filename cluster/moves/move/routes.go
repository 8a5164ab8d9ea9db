package move

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

const (
	movesPath    = "/v1/moves"
	defaultLimit = 100
)

// Submission starts the moves of a Preview.
type Submission struct {
	Options
	Moves []Request `json:"moves"`
}

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		admin.JSON(admin.Route{Method: "GET", Path: movesPath, Access: admin.AccessRead, Summary: "List the plans that move users and mailboxes."},
			func(ctx context.Context, _ *http.Request, _ admin.None) ([]PlanStatus, error) {
				v, err := s.read(ctx)
				if err != nil {
					return nil, err
				}
				return Plans(v), nil
			}),
		admin.JSON(admin.Route{Method: "GET", Path: movesPath + "/{id}", Access: admin.AccessRead,
			Summary: "Show a plan and its moves. Given a move's number, a user or a mailbox, show its plan with only that move.",
			Query:   []admin.Param{{Name: "limit", Summary: "how many moves to list (default 100)"}}},
			func(ctx context.Context, r *http.Request, _ admin.None) (PlanStatus, error) {
				limit, err := strconv.Atoi(r.URL.Query().Get("limit"))
				if err != nil || limit < 0 {
					limit = defaultLimit
				}
				return s.show(ctx, r.PathValue("id"), limit)
			}),
		admin.JSON(admin.Route{Method: "POST", Path: movesPath + "/preview", ReadOnly: true, Access: admin.AccessAdmin, Timeout: time.Hour, MaxBody: 16 << 20,
			Summary: "Plan the moves of given users or mailboxes, or the reversal of earlier moves. On a coordinator."},
			func(ctx context.Context, _ *http.Request, q Query) (Preview, error) { return s.preview(ctx, q) }),
		admin.JSON(admin.Route{Method: "POST", Path: movesPath, Subject: "a plan of moves", Event: "started", Access: admin.AccessAdmin, Timeout: 10 * time.Minute, MaxBody: 128 << 20,
			Summary: "Start a plan of moves. On a coordinator."},
			func(ctx context.Context, _ *http.Request, req Submission) (PlanStatus, error) {
				req.By = admin.CallerOf(ctx).Operator(req.By)
				id, err := s.Submit(ctx, req.Options, req.Moves)
				p, _ := PlanOf(s.host.State(), id, 0)
				return p, err
			}),
		admin.JSON(admin.Route{Method: "POST", Path: movesPath + "/control", Subject: "move", Event: "controlled", Access: admin.AccessAdmin, Timeout: 10 * time.Minute,
			Summary: "Pause, resume, retry or abort a plan; retry or abort one move. On a coordinator."},
			func(ctx context.Context, _ *http.Request, c Control) (PlanStatus, error) {
				c.By = admin.CallerOf(ctx).Operator(c.By)
				return s.control(ctx, c)
			}),
	}
}

// read returns the current state or, without a leader, the local one: operators most need a status during an outage.
func (s *Service) read(ctx context.Context) (*fsm.View, error) {
	if !s.host.Member() {
		return nil, service.ErrNotMember
	}
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()
	_, _ = s.host.Barrier(ctx)
	return s.host.State(), nil
}

func (s *Service) show(ctx context.Context, id string, limit int) (p PlanStatus, err error) {
	v, err := s.read(ctx)
	if err != nil {
		return p, err
	}
	if j, isNumber, err := planNumbered(v, id); isNumber {
		p, _ = PlanOf(v, j.ID, limit)
		return p, err
	}
	it, err := s.find(v, id)
	if err != nil {
		return p, err
	}
	p, ok := PlanOf(v, it.ID.Job, 0)
	if !ok {
		return p, outcome.Refuse("there is no move %q", id)
	}
	p.Moves, p.Omitted = []Status{statusOf(v, it)}, p.Total-1
	return p, nil
}

// Client calls the routes on one node.
type Client struct{ *admin.Client }

// Plans lists the plans.
func (c Client) Plans(ctx context.Context) ([]PlanStatus, error) {
	return admin.Call[[]PlanStatus](ctx, c.Client, "GET", movesPath, nil)
}

// Show returns a plan with at most limit moves, or with the one move that id names.
func (c Client) Show(ctx context.Context, id string, limit int) (PlanStatus, error) {
	return admin.Call[PlanStatus](ctx, c.Client, "GET", movesPath+"/"+url.PathEscape(id)+"?limit="+strconv.Itoa(limit), nil)
}

// Preview plans moves, and changes nothing.
func (c Client) Preview(ctx context.Context, q Query) (Preview, error) {
	return admin.Call[Preview](ctx, c.Client, "POST", movesPath+"/preview", q)
}

// Submit starts a plan.
func (c Client) Submit(ctx context.Context, req Submission) (PlanStatus, error) {
	return admin.Call[PlanStatus](ctx, c.Client, "POST", movesPath, req)
}

// Control changes a plan or a move.
func (c Client) Control(ctx context.Context, req Control) (PlanStatus, error) {
	return admin.Call[PlanStatus](ctx, c.Client, "POST", movesPath+"/control", req)
}
