package failover

import (
	"context"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/relay"
	"murder/cluster/service"
)

// The paths of Routes. PathReplicas takes GET, and all take POST.
const (
	PathReplicas      = "/v1/backends/replicas"
	PathRemoveReplica = "/v1/backends/replicas/remove"
	PathFailOver      = "/v1/backends/fail-over"
	PathReturn        = "/v1/backends/return"
	PathAuto          = "/v1/backends/replicas/auto"
	PathSync          = "/v1/backends/replicas/sync"
	PathDismiss       = "/v1/backends/replicas/dismiss"
	PathTestFence     = "/v1/backends/test-fence"
)

// Request names a backend, and has the options of one operation.
type Request struct {
	Backend string `json:"backend"`
	Replica string `json:"replica,omitempty"` // to declare
	IsOff   bool   `json:"is_off,omitempty"`  // failover: the operator vouches that the backend is powered off
	Force   bool   `json:"force,omitempty"`   // failover: accept a replica of unknown age, and IsOff for an address that accepts but never greets
	Discard bool   `json:"discard,omitempty"` // return: delete the recovered users from the backend
	Rejoin  bool   `json:"rejoin,omitempty"`  // return: make the backend its successor's replica
	// IfDown refuses the failover of a backend that is in service and responds.
	IfDown bool `json:"if_down,omitempty"`
	// RestoreMissing lets a return copy the mailboxes that other backends have lost since the failover.
	RestoreMissing bool `json:"restore_missing,omitempty"`
	// SpoolLost confirms that the mail is gone from the copies that reconstruct has left empty.
	SpoolLost bool `json:"spool_lost,omitempty"`
	// AutoFence says whether the automatic failover of a synchronous pair depends on the fence program: required or optional.
	AutoFence string `json:"auto_fence,omitempty"`
	// AutoSeconds is for how long the backend must be dead to fail over automatically. 0 turns that off.
	AutoSeconds int    `json:"auto_seconds,omitempty"`
	Sync        string `json:"sync,omitempty"`  // the mode to set: off, prefer or require
	Apply       bool   `json:"apply,omitempty"` // otherwise only the plan is returned; a declaration needs none
	By          string `json:"by,omitempty"`

	automatic     bool
	spoolClosed   bool      // the reason of an automatic failover
	fenceOptional bool      // see autoSetting
	alive         *liveness // the test of the backend, if the leader has run it
}

// Report is the plan of a request. Once it is applied, Status.Job is the job that was started.
type Report struct {
	Status
	// What a failover switches.
	Users     int    `json:"users"`
	Mailboxes int    `json:"mailboxes"`
	Plan      string `json:"plan"`
	Blocked   string `json:"blocked,omitempty"` // why the plan cannot be applied
	Applied   bool   `json:"applied"`
	// Kept is, in the plan of a return, the first 100 users whose data the last return has left.
	Kept []Kept `json:"kept,omitempty"`
	// Lines are the Cyrus configuration of a replica that has been declared, and of its backend.
	Lines *relay.Lines `json:"lines,omitempty"`
}

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	events := map[string]string{PathReplicas: "given a replica", PathRemoveReplica: "separated from its replica",
		PathFailOver: "ordered to fail over", PathReturn: "ordered to return its mail",
		PathAuto: "given a rule for automatic failover", PathSync: "given a mode of replication", PathTestFence: "powered off as a test",
		PathDismiss: "cleared of its report of lost mail"}
	post := func(path, summary string, do func(context.Context, Request) (Report, error)) admin.Route {
		return admin.JSON(admin.Route{Method: "POST", Path: path, Access: admin.AccessAdmin, Timeout: 5 * time.Minute, Summary: summary + " On a coordinator.", Event: events[path],
			Immediate: path == PathReplicas || path == PathAuto || path == PathSync},
			func(ctx context.Context, _ *http.Request, req Request) (Report, error) {
				req.By = admin.CallerOf(ctx).Operator(req.By)
				return do(ctx, req)
			})
	}
	return []admin.Route{
		admin.JSON(admin.Route{Method: "GET", Path: PathReplicas, Access: admin.AccessRead, Summary: "List replicas with their lag, and backends that have failed over."},
			func(ctx context.Context, _ *http.Request, _ admin.None) ([]Status, error) {
				if !s.host.Member() {
					return nil, service.ErrNotMember
				}
				return s.fromLeader(ctx), nil
			}),
		post(PathReplicas, "Declare a backend's replica.", s.setReplica),
		post(PathRemoveReplica, "Plan or apply the removal of a replica's declaration.", s.removeReplica),
		post(PathFailOver, "Plan or start the failover of a backend to its replica.", s.planFailover),
		post(PathReturn, "Plan or start the recovery of mail from a backend that has failed over.", s.planReturn),
		post(PathAuto, "Turn automatic failover on or off for a backend.", s.setAuto),
		post(PathSync, "Set whether mail is acknowledged only once the replica has it.", s.setSync),
		post(PathDismiss, "Plan or apply the dismissal of mail that a failover may have lost.", s.dismiss),
		post(PathTestFence, "Plan or run failover.fence_exec for a server without users.", s.testFence),
	}
}
