package move

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

const defaultLimit = 100

// Submission starts the moves of a Preview.
type Submission struct {
	Options
	Moves []Request `json:"moves"`
}

// The endpoints of Routes.
var (
	ListPlans = admin.Endpoint[admin.None, []PlanStatus]{Method: "GET", Path: "/v1/moves", Access: admin.AccessRead,
		Summary: "List the plans that move users and mailboxes."}
	GetPlan = admin.Endpoint[admin.None, PlanStatus]{Method: "GET", Path: "/v1/moves/{id}", Access: admin.AccessRead,
		Summary: "Show a plan and its moves. Given a move's number, a user or a mailbox, show its plan with only that move.",
		Query:   []admin.Param{{Name: "limit", Summary: "how many moves to list (default 100)"}}}
	PreviewPlan = admin.Endpoint[Query, Preview]{Method: "POST", Path: "/v1/moves/preview", ReadOnly: true, Access: admin.AccessAdmin, Timeout: time.Hour, MaxBody: 16 << 20,
		Summary: "Plan the moves of given users or mailboxes, or the reversal of earlier moves. On a coordinator."}
	SubmitPlan = admin.Endpoint[Submission, PlanStatus]{Method: "POST", Path: "/v1/moves", Subject: "a plan of moves", Event: "started", Access: admin.AccessAdmin, Timeout: 10 * time.Minute, MaxBody: 128 << 20,
		Summary: "Start a plan of moves. On a coordinator."}
	ControlPlan = admin.Endpoint[Control, PlanStatus]{Method: "POST", Path: "/v1/moves/control", Subject: "move", Event: "controlled", Access: admin.AccessAdmin, Timeout: 10 * time.Minute,
		Summary: "Pause, resume, retry or abort a plan; retry or abort one move. On a coordinator."}
)

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		ListPlans.Handle(func(ctx context.Context, _ admin.None) ([]PlanStatus, error) {
			v, err := s.read(ctx)
			if err != nil {
				return nil, err
			}
			return Plans(v), nil
		}),
		GetPlan.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (PlanStatus, error) {
			limit, err := strconv.Atoi(r.URL.Query().Get("limit"))
			if err != nil || limit < 0 {
				limit = defaultLimit
			}
			return s.show(ctx, r.PathValue("id"), limit)
		}),
		PreviewPlan.Handle(s.preview),
		SubmitPlan.Handle(func(ctx context.Context, req Submission) (PlanStatus, error) {
			id, err := s.Submit(ctx, req.Options, req.Moves)
			p, _ := PlanOf(s.host.State(), id, 0)
			return p, err
		}),
		ControlPlan.Handle(s.control),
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
