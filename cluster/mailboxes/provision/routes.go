package provision

import (
	"context"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
)

// The paths of the routes.
const (
	PathCreate     = "/v1/mailboxes/create"
	PathCreatePlan = "/v1/mailboxes/create/preview"
	PathRename     = "/v1/mailboxes/rename"
	PathDelete     = "/v1/mailboxes/delete"
	PathQuota      = "/v1/quota"
	PathUnexpunge  = "/v1/unexpunge"
)

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		post(admin.Route{Path: PathCreatePlan, ReadOnly: true, MaxBody: 16 << 20,
			Summary: "Check a list of new users or mailboxes, and choose their backends. On a coordinator."}, s.previewCreate),
		post(admin.Route{Path: PathCreate, Event: "created", Summary: "Create a user or mailbox, with an optional quota. On a coordinator."}, s.create),
		post(admin.Route{Path: PathRename, Event: "renamed", Summary: "Plan or apply the rename of a user or mailbox. On a coordinator."}, s.rename),
		post(admin.Route{Path: PathDelete, Event: "deleted", Summary: "Plan or apply the deletion of a user or mailbox. On a coordinator."}, s.delete),
		admin.JSON(admin.Route{Method: "GET", Path: PathQuota, Access: admin.AccessAdmin, Timeout: 2 * time.Minute,
			Summary: "The storage quota and usage of a user or mailbox. On a coordinator.",
			Query:   []admin.Param{{Name: "name", Summary: "the user or mailbox"}, {Name: "shared", Summary: "the name is a shared mailbox"}}},
			func(ctx context.Context, r *http.Request, _ admin.None) (QuotaReport, error) {
				return s.Quota(ctx, QuotaRequest{Name: r.URL.Query().Get("name"), Shared: r.URL.Query().Has("shared")})
			}),
		admin.JSON(admin.Route{Method: "POST", Path: PathQuota, Access: admin.AccessHelpDesk, Timeout: 2 * time.Minute, Event: "given a quota",
			Summary: "Set the storage quota of a user or mailbox. On a coordinator."},
			func(ctx context.Context, _ *http.Request, req QuotaRequest) (QuotaReport, error) {
				if req.Limit == "" {
					return QuotaReport{}, outcome.Refuse("a limit is required, such as 2G or none")
				}
				return s.Quota(ctx, req)
			}),
		admin.JSON(admin.Route{Method: "POST", Path: PathUnexpunge, Access: admin.AccessHelpDesk, Timeout: changeTimeout, Event: "unexpunged",
			Summary: "Plan or apply the restore of deleted messages that Cyrus has kept. On a coordinator."}, s.unexpunge),
	}
}

func post[In, Out any](route admin.Route, handle func(context.Context, In) (Out, error)) admin.Route {
	route.Method, route.Access, route.Timeout = http.MethodPost, admin.AccessAdmin, changeTimeout
	return admin.JSON(route, func(ctx context.Context, _ *http.Request, in In) (Out, error) { return handle(ctx, in) })
}
