package diff

import (
	"context"
	"slices"

	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Covers reports whether a full comparison of a backend includes a mailbox. It leaves deleted ones out, because each server purges
// them on its own schedule.
func Covers(v *fsm.View, backend mbox.Server, e mbox.Entry) bool {
	return e.State == mbox.Active && e.Location.Server() == backend && !v.InDeletedTree(e.Name)
}

// Unexpected returns the mailboxes that a replica lists and should not have. A listed name can stand for several, and is left
// out if any of them is expected.
func Unexpected(ctx context.Context, replica *cyrusadmin.Client, expected func(mbox.Name) bool) (names []mbox.Name, _ error) {
	naming, err := replica.Naming(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := replica.List(ctx, naming)
	if err != nil {
		return nil, err
	}

	for ext, presence := range listed {
		if candidates := naming.Internal(ext); presence == cyrusadmin.Present && !slices.ContainsFunc(candidates, expected) {
			names = append(names, candidates...)
		}
	}
	return names, nil
}
