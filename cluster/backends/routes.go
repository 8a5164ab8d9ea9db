package backends

import (
	"context"
	"net/http"
	"time"

	"murder/cluster/admin"
)

// The endpoints of Routes.
var (
	Add = admin.Endpoint[admin.BackendAddition, admin.BackendCredentials]{Method: "POST", Path: "/v1/backends", Access: admin.AccessAdmin,
		Event: "registered", Summary: "Register a backend and generate its MUPDATE password."}
	Set = admin.Endpoint[admin.BackendChange, admin.BackendList]{Method: "POST", Path: "/v1/backends/set", Access: admin.AccessAdmin,
		Event: "changed", Summary: "Change a backend's settings in the registry."}
	CheckSet = admin.Endpoint[admin.BackendChange, admin.ChangeCheck]{Method: "POST", Path: "/v1/backends/set/check", Access: admin.AccessAdmin,
		ReadOnly: true, Summary: "Report whether these settings differ from those in the registry."}
	FetchCertificate = admin.Endpoint[admin.BackendChange, admin.BackendCertificate]{Method: "POST", Path: "/v1/backends/certificate", Access: admin.AccessAdmin,
		ReadOnly: true, Timeout: time.Minute, Summary: "Fetch the certificate that the backend `server` presents, without trusting it."}
	RotatePassword = admin.Endpoint[admin.BackendRotation, admin.BackendCredentials]{Method: "POST", Path: "/v1/backends/password", Access: admin.AccessAdmin,
		Event: "given a new MUPDATE password", Summary: "Generate a new MUPDATE password for a backend."}
	Rename = admin.Endpoint[admin.BackendRename, admin.BackendReport]{Method: "POST", Path: "/v1/backends/rename", Access: admin.AccessAdmin,
		Event: "renamed", Timeout: 5 * time.Minute, Summary: "Plan or apply the change of a backend's servername."}
	Remove = admin.Endpoint[admin.BackendRemoval, admin.BackendReport]{Method: "POST", Path: "/v1/backends/remove", Access: admin.AccessAdmin,
		Event: "removed", Summary: "Plan or apply the removal of a backend that holds no mailbox."}
	Withdraw = admin.Endpoint[admin.BackendRemoval, admin.BackendReport]{Method: "POST", Path: "/v1/backends/withdraw", Access: admin.AccessAdmin,
		Event: "withdrawn", Summary: "Plan or apply the end of logins at a server that was never registered."}
	GetLeavePlan = admin.Endpoint[admin.None, admin.LeaveReport]{Method: "GET", Path: "/v1/backends/leave", Access: admin.AccessAdmin,
		Summary: "Describe what a backend would take with it if it left, and what prevents that.",
		Query:   []admin.Param{{Name: "server", Summary: "its servername"}}}
	Leave = admin.Endpoint[admin.BackendRemoval, admin.LeaveReport]{Method: "POST", Path: "/v1/backends/leave", Access: admin.AccessAdmin,
		Event: "removed with its mailboxes' records", Timeout: time.Hour, Summary: "Plan or apply the removal of a server that is standalone again, and of its records."}
)

// Routes returns the admin routes that change the registry.
func Routes(r *Registry) []admin.Route {
	return []admin.Route{
		Add.Handle(r.add),
		Set.Handle(r.change),
		CheckSet.Handle(r.checkChange),
		FetchCertificate.Handle(func(ctx context.Context, req admin.BackendChange) (admin.BackendCertificate, error) {
			return r.certificate(ctx, req.Server)
		}),
		RotatePassword.Handle(r.rotatePassword),
		Rename.Handle(r.rename),
		Remove.Handle(r.remove),
		Withdraw.Handle(r.withdraw),
		GetLeavePlan.HandleRequest(func(ctx context.Context, req *http.Request, _ admin.None) (admin.LeaveReport, error) {
			return r.requestLeavePlan(ctx, req.URL.Query().Get("server"))
		}),
		Leave.Handle(r.leave),
	}
}
