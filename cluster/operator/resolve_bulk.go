package operator

import (
	"context"
	"fmt"
	"strings"

	"murder/cluster/admin"
)

// Repairs is the part of the admin API that a BulkResolve uses.
type Repairs interface {
	ConflictsBetween(ctx context.Context, a, b string) ([]admin.Conflict, error)
	Repair(context.Context, admin.RepairRequest) (admin.RepairPlan, error)
}

// BulkResolve gives Holder every name that it and Against both claim. It runs in the client, one conditional repair
// per name, so it also works against older nodes.
type BulkResolve struct {
	API             Repairs
	Holder, Against string
	Force           bool
	By              string
}

// BulkResult is the outcome of a BulkResolve.
type BulkResult struct {
	Resolved int           `json:"resolved"`
	Failed   []BulkFailure `json:"failed,omitempty"`
	// Remaining counts conflicts between the two servers that were not in the plan.
	Remaining int `json:"remaining,omitempty"`
}

// BulkFailure is a name that was left alone.
type BulkFailure struct {
	Name  string `json:"name"`
	Error string `json:"error"`
}

// Plan lists the names and who holds each now.
func (b BulkResolve) Plan(ctx context.Context) (admin.Plan, error) {
	conflicts, err := b.API.ConflictsBetween(ctx, b.Holder, b.Against)
	if err != nil {
		return admin.Plan{}, err
	}
	if len(conflicts) == 0 {
		// A push is not always enough: the claim of a stale copy counts only after the holder has reported its loss.
		return admin.Plan{}, &admin.Error{Code: 404, Message: fmt.Sprintf("%s and %s have no conflicting names", b.Holder, b.Against),
			Hint: "murderctl mailbox conflicts; if some are not listed yet, run murderctl backend reconcile " + admin.ShellWord(b.Holder) +
				", or " + admin.CyrusCommand("ctl_mboxlist", "-m") + " there once more, and try again"}
	}
	// The subject has no direction, so that swapping the servers counts as a changed plan.
	p := admin.Plan{Subject: min(b.Holder, b.Against) + " and " + max(b.Holder, b.Against)}
	const examples = 5
	var names []string
	for i, c := range conflicts {
		p.Changes = append(p.Changes, admin.Change{Action: admin.DoResolve, Name: c.Name, From: c.Holder, To: b.Holder})
		if i < examples {
			names = append(names, c.Name)
		}
	}
	list := strings.Join(names, ", ")
	if len(conflicts) > examples {
		list += " ..."
	}
	p.Summary = fmt.Sprintf("%[2]s and %[3]s both claim %[1]s, which %[4]s gets (%[5]s); only the map changes, and mail in the copies at %[6]s will be out of reach",
		admin.Count(len(conflicts), "name"), b.Holder, b.Against, b.Holder, list, b.Against)
	return p, nil
}

// Apply resolves the names of the plan and no others. A refusal for one name does not stop the rest.
func (b BulkResolve) Apply(ctx context.Context, p admin.Plan, progress func()) (result BulkResult, err error) {
	failed := make(map[string]bool)
	for _, c := range p.Changes {
		switch err := b.resolve(ctx, c); {
		case ctx.Err() != nil:
			return result, ctx.Err()
		case err != nil:
			failed[c.Name] = true
			result.Failed = append(result.Failed, BulkFailure{c.Name, err.Error()})
		default:
			result.Resolved++
		}
		progress()
	}
	left, err := b.API.ConflictsBetween(ctx, b.Holder, b.Against)
	for _, c := range left {
		if !failed[c.Name] {
			result.Remaining++
		}
	}
	return result, err
}

func (b BulkResolve) resolve(ctx context.Context, c admin.Change) error {
	req := admin.RepairRequest{Do: admin.DoResolve, Name: c.Name, Holder: b.Holder, Force: b.Force, By: b.By}
	plan, err := b.API.Repair(ctx, req)
	if err != nil {
		return err
	}
	for _, k := range plan.Claims {
		if k.Claimant != b.Holder && k.Claimant != b.Against { // the plan did not mention that copy
			return fmt.Errorf("%s claims it too: run murderctl mailbox resolve for this name separately", k.Claimant)
		}
	}
	if plan.Before != nil && plan.Before.Server != c.From {
		return fmt.Errorf("it has moved from %s to %s since the plan was shown", c.From, plan.Before.Server)
	}
	_, err = b.API.Repair(ctx, req.Applying(plan))
	return err
}
