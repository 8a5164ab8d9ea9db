package provision

import (
	"context"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/cluster/outcome"
)

// The paths of the routes.
const (
	PathQuota = "/v1/quota"
)

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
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
	}
}
