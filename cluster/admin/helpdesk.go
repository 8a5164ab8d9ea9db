package admin

import (
	"context"
	"net/http"

	"murder/internal/mbox"
)

// Guard decides which accounts the help desk may change.
type Guard interface {
	// CheckOrdinary returns an error unless the user is known to have no privileges.
	CheckOrdinary(ctx context.Context, user mbox.UserID) error
}

// MayChange returns an error unless the caller may change a user's account or mailboxes. user is "" for a shared mailbox.
// Every route with AccessHelpDesk must call it with the name that it is about to change, not with the one that was typed.
func MayChange(ctx context.Context, user mbox.UserID) error {
	caller := CallerOf(ctx)
	switch {
	case caller.Access != AccessHelpDesk, caller.Guard == nil:
		return RequireAdmin(ctx, "change "+string(user))
	case user == "":
		return nil
	}
	return caller.Guard.CheckOrdinary(ctx, user)
}

// RequireAdmin reserves an option of a route for administrators. action continues "only an administrator can".
func RequireAdmin(ctx context.Context, action string) error {
	if CallerOf(ctx).Access < AccessAdmin {
		return &Error{Code: http.StatusForbidden, Message: "only an administrator can " + action}
	}
	return nil
}
