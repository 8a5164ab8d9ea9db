package move

import (
	"context"

	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Planning is what another package needs in order to make a plan that Submit accepts.
type Planning struct {
	View      *fsm.View
	Namespace mbox.Namespace
	Limits    fsm.JobLimits // the options, with the defaults filled in
	Backends  []mbox.Server // those that Dial may log in to
	Dial      func(context.Context, mbox.Server) (*cyrusadmin.Client, error)
	// Check says why a move would be refused, in words that follow the name. The target may be empty.
	Check func(Request) error
	// Inspect says what will work differently for the users after the moves.
	Inspect func(context.Context, []Request) ([]string, error)
}

// Planning fails if this node cannot start a plan with these options.
func (s *Service) Planning(ctx context.Context, o Options) (Planning, error) {
	v, err := s.admin.Begin(ctx, operation)
	if err != nil {
		return Planning{}, err
	}
	ns := s.namespace()
	limits, err := o.resolve(s.cfg.Settings())
	return Planning{View: v, Namespace: ns, Limits: limits, Backends: s.admin.Named(), Dial: s.dial, Inspect: s.inspect,
		Check: func(r Request) error { return checkRequest(v, ns, r) }}, err
}

// HeadedFor returns the target of a move that is waiting or running, and is not being aborted.
func (p Planning) HeadedFor(name mbox.Name) (mbox.Server, bool) {
	m, open := p.View.MoveOf(name)
	it, _ := p.View.JobItem(m.ID)
	return m.To, open && it.State != fsm.ItemFailed && !isAborting(p.View, m.ID)
}

// isAborting reports whether an operator has aborted a move or its plan.
func isAborting(v *fsm.View, id fsm.ItemID) bool {
	job, _ := v.Job(id.Job)
	it, _ := v.JobItem(id)
	return job.State == fsm.JobAborted || decode[progress](it.Data).Abort
}
