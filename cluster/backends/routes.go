package backends

import (
	"context"
	"net/http"
	"time"

	"murder/cluster/admin"
)

// The paths of Routes. All take POST.
const (
	PathAdd         = "/v1/backends"
	PathSet         = "/v1/backends/set"
	PathCheckSet    = "/v1/backends/set/check"
	PathCertificate = "/v1/backends/certificate"
	PathPassword    = "/v1/backends/password"
	PathRename      = "/v1/backends/rename"
	PathRemove      = "/v1/backends/remove"
	PathWithdraw    = "/v1/backends/withdraw"
	PathLeave       = "/v1/backends/leave"
)

// Routes returns the admin routes that change the registry.
func Routes(r *Registry) []admin.Route {
	post := func(path, event, summary string) admin.Route {
		return admin.Route{Method: "POST", Path: path, Access: admin.AccessAdmin, Summary: summary, Event: event, ReadOnly: event == ""}
	}
	rename := post(PathRename, "renamed", "Plan or apply the change of a backend's servername.")
	rename.Timeout = 5 * time.Minute
	certificate := post(PathCertificate, "", "Fetch the certificate that the backend `server` presents, without trusting it.")
	certificate.Timeout = time.Minute
	leave := post(PathLeave, "removed with its mailboxes' records", "Plan or apply the removal of a server that is standalone again, and of its records.")
	leave.Timeout = time.Hour
	return []admin.Route{
		admin.JSON(post(PathAdd, "registered", "Register a backend and generate its MUPDATE password."),
			func(ctx context.Context, _ *http.Request, req admin.BackendAddition) (admin.BackendCredentials, error) {
				req.By = admin.CallerOf(ctx).Operator(req.By)
				return r.add(ctx, req)
			}),
		admin.JSON(post(PathSet, "changed", "Change a backend's settings in the registry."),
			func(ctx context.Context, _ *http.Request, req admin.BackendChange) (admin.BackendList, error) {
				req.By = admin.CallerOf(ctx).Operator(req.By)
				return r.change(ctx, req)
			}),
		admin.JSON(post(PathCheckSet, "", "Report whether these settings differ from those in the registry."),
			func(ctx context.Context, _ *http.Request, req admin.BackendChange) (admin.ChangeCheck, error) {
				return r.checkChange(ctx, req)
			}),
		admin.JSON(certificate,
			func(ctx context.Context, _ *http.Request, req admin.BackendChange) (admin.BackendCertificate, error) {
				return r.certificate(ctx, req.Server)
			}),
		admin.JSON(post(PathPassword, "given a new MUPDATE password", "Generate a new MUPDATE password for a backend."),
			func(ctx context.Context, _ *http.Request, req admin.BackendRotation) (admin.BackendCredentials, error) {
				req.By = admin.CallerOf(ctx).Operator(req.By)
				return r.rotatePassword(ctx, req)
			}),
		admin.JSON(rename, func(ctx context.Context, _ *http.Request, req admin.BackendRename) (admin.BackendReport, error) {
			req.By = admin.CallerOf(ctx).Operator(req.By)
			return r.rename(ctx, req)
		}),
		admin.JSON(post(PathRemove, "removed", "Plan or apply the removal of a backend that holds no mailbox."),
			func(ctx context.Context, _ *http.Request, req admin.BackendRemoval) (admin.BackendReport, error) {
				req.By = admin.CallerOf(ctx).Operator(req.By)
				return r.remove(ctx, req)
			}),
		admin.JSON(post(PathWithdraw, "withdrawn", "Plan or apply the end of logins at a server that was never registered."),
			func(ctx context.Context, _ *http.Request, req admin.BackendRemoval) (admin.BackendReport, error) {
				req.By = admin.CallerOf(ctx).Operator(req.By)
				return r.withdraw(ctx, req)
			}),
		admin.JSON(admin.Route{Method: "GET", Path: PathLeave, Access: admin.AccessAdmin,
			Summary: "Describe what a backend would take with it if it left, and what prevents that.",
			Query:   []admin.Param{{Name: "server", Summary: "its servername"}}},
			func(ctx context.Context, req *http.Request, _ admin.None) (admin.LeaveReport, error) {
				return r.requestLeavePlan(ctx, req.URL.Query().Get("server"))
			}),
		admin.JSON(leave, func(ctx context.Context, _ *http.Request, req admin.BackendRemoval) (admin.LeaveReport, error) {
			req.By = admin.CallerOf(ctx).Operator(req.By)
			return r.leave(ctx, req)
		}),
	}
}
