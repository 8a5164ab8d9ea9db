package provision

import (
	"context"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/outcome"
)

// The endpoints of Routes.
var (
	PlanCreate = admin.Endpoint[CreateList, CreatePlan]{Method: "POST", Path: "/v1/mailboxes/create/preview", Access: admin.AccessAdmin,
		Timeout: changeTimeout, ReadOnly: true, MaxBody: 16 << 20, Summary: "Check a list of new users or mailboxes, and choose their backends. On a coordinator."}
	Create = admin.Endpoint[CreateRequest, QuotaReport]{Method: "POST", Path: "/v1/mailboxes/create", Access: admin.AccessAdmin,
		Timeout: changeTimeout, Event: "created", Summary: "Create a user or mailbox, with an optional quota. On a coordinator."}
	AwaitCreated = admin.Endpoint[AwaitRequest, admin.None]{Method: "POST", Path: "/v1/mailboxes/create/await", Access: admin.AccessAdmin,
		Timeout: changeTimeout, ReadOnly: true, Summary: "Wait for the replicas of a plan's `synchronous` backends, after requests with `no_wait`. On a coordinator."}
	Rename = admin.Endpoint[RenameRequest, ChangeReport]{Method: "POST", Path: "/v1/mailboxes/rename", Access: admin.AccessAdmin,
		Timeout: changeTimeout, Event: "renamed", Summary: "Plan or apply the rename of a user or mailbox. On a coordinator."}
	Delete = admin.Endpoint[DeleteRequest, ChangeReport]{Method: "POST", Path: "/v1/mailboxes/delete", Access: admin.AccessAdmin,
		Timeout: changeTimeout, Event: "deleted", Summary: "Plan or apply the deletion of a user or mailbox. On a coordinator."}
	Erase = admin.Endpoint[EraseRequest, EraseReport]{Method: "POST", Path: "/v1/mailboxes/erase", Access: admin.AccessAdmin,
		Timeout: changeTimeout, Event: "erased", Summary: "Plan or apply the erasure of a user from all servers and mail backups. On a coordinator."}
	Share = admin.Endpoint[ShareRequest, ShareReport]{Method: "POST", Path: "/v1/mailboxes/share", Access: admin.AccessAdmin,
		Timeout: changeTimeout, Event: "shared", Summary: "Plan or apply giving a user or group access to a mailbox. On a coordinator."}
	Unshare = admin.Endpoint[ShareRequest, ShareReport]{Method: "POST", Path: "/v1/mailboxes/unshare", Access: admin.AccessAdmin,
		Timeout: changeTimeout, Event: "unshared", Summary: "Plan or apply removing the access of a user or group to a mailbox. On a coordinator."}
	GetQuota = admin.Endpoint[admin.None, QuotaReport]{Method: "GET", Path: "/v1/quota", Access: admin.AccessAdmin, Timeout: 2 * time.Minute,
		Summary: "The storage quota and usage of a user or mailbox. On a coordinator.",
		Query:   []admin.Param{{Name: "name", Summary: "the user or mailbox"}, {Name: "shared", Switch: true, Summary: "the name is a shared mailbox"}}}
	SetQuota = admin.Endpoint[QuotaRequest, QuotaReport]{Method: "POST", Path: "/v1/quota", Access: admin.AccessHelpDesk, Timeout: 2 * time.Minute, Event: "given a quota",
		Summary: "Set the storage quota of a user or mailbox. On a coordinator."}
	Unexpunge = admin.Endpoint[UnexpungeRequest, UnexpungeReport]{Method: "POST", Path: "/v1/unexpunge", Access: admin.AccessHelpDesk, Timeout: changeTimeout, Event: "unexpunged",
		Summary: "Plan or apply the restore of deleted messages that Cyrus has kept. On a coordinator."}
)

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		PlanCreate.Handle(s.previewCreate),
		Create.Handle(s.serveCreate),
		AwaitCreated.Handle(s.awaitCreated),
		Rename.Handle(backends.Replicated(&s.admin, s.rename)),
		Delete.Handle(backends.Replicated(&s.admin, s.delete)),
		Erase.Handle(backends.Replicated(&s.admin, s.erase)),
		Share.Handle(backends.Replicated(&s.admin, s.share)),
		Unshare.Handle(backends.Replicated(&s.admin, s.unshare)),
		GetQuota.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (QuotaReport, error) {
			return s.Quota(ctx, QuotaRequest{Name: r.URL.Query().Get("name"), Shared: r.URL.Query().Has("shared")})
		}),
		SetQuota.Handle(func(ctx context.Context, req QuotaRequest) (QuotaReport, error) {
			if req.Limit == "" {
				return QuotaReport{}, outcome.Refuse("a limit is required, such as 2G or none")
			}
			return backends.Replicated(&s.admin, s.Quota)(ctx, req)
		}),
		Unexpunge.Handle(backends.Replicated(&s.admin, s.unexpunge)),
	}
}
