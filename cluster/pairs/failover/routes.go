package failover

import (
	"context"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/recovery"
	"murder/cluster/pairs/relay"
	"murder/cluster/service"
)

// The endpoints of Routes.
var (
	ListPairs = admin.Endpoint[admin.None, []pairstatus.Status]{Method: "GET", Path: "/v1/backends/replicas", Access: admin.AccessRead,
		Summary: "List replicas with their lag, and backends that have failed over."}
	SetReplica = change(Change{Path: "/v1/backends/replicas", Event: "given a replica", Immediate: true,
		Summary: "Declare a backend's replica."})
	RemoveReplica = change(Change{Path: "/v1/backends/replicas/remove", Event: "separated from its replica",
		Summary: "Plan or apply the removal of a replica's declaration."})
	FailOver = change(Change{Path: "/v1/backends/fail-over", Event: "ordered to fail over",
		Summary: "Plan or start the failover of a backend to its replica."})
	Return = change(Change{Path: "/v1/backends/return", Event: "ordered to return its mail",
		Summary: "Plan or start the recovery of mail from a backend that has failed over."})
	SetAuto = change(Change{Path: "/v1/backends/replicas/auto", Event: "given a rule for automatic failover", Immediate: true,
		Summary: "Turn automatic failover on or off for a backend."})
	SetSync = change(Change{Path: "/v1/backends/replicas/sync", Event: "given a mode of replication", Immediate: true,
		Summary: "Set whether mail is acknowledged only once the replica has it."})
	Dismiss = change(Change{Path: "/v1/backends/replicas/dismiss", Event: "cleared of its report of lost mail",
		Summary: "Plan or apply the dismissal of mail that a failover may have lost."})
	TestFence = change(Change{Path: "/v1/backends/test-fence", Event: "powered off as a test",
		Summary: "Plan or run failover.fence_exec for a server without users."})
	ExpectRestart = admin.Endpoint[Restart, admin.None]{Method: "POST", Path: "/v1/backends/expect-restart", Access: admin.AccessAdmin,
		Event: "given time to restart", Summary: "Suspend a backend's automatic failover for a limited time, while Cyrus restarts. On its agent."}
)

// Change is an endpoint that changes a pair.
type Change = admin.Endpoint[Request, Report]

func change(e Change) Change {
	e.Method, e.Access, e.Timeout = http.MethodPost, admin.AccessAdmin, 5*time.Minute
	e.Summary += " On a coordinator."
	return e
}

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

	outage *decide.Outage // the reason of an automatic failover
}

// Report is the plan of a request. Once it is applied, Status.Job is the job that was started.
type Report struct {
	pairstatus.Status
	// What a failover switches.
	Users     int    `json:"users"`
	Mailboxes int    `json:"mailboxes"`
	Plan      string `json:"plan"`
	Blocked   string `json:"blocked,omitempty"` // why the plan cannot be applied
	Applied   bool   `json:"applied"`
	// Kept is, in the plan of a return, the first 100 users whose data the last return has left.
	Kept []recovery.Kept `json:"kept,omitempty"`
	// Lines are the Cyrus configuration of a replica that has been declared, and of its backend.
	Lines *relay.Lines `json:"lines,omitempty"`
}

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		ListPairs.Handle(func(ctx context.Context, _ admin.None) ([]pairstatus.Status, error) {
			if !s.host.Member() {
				return nil, service.ErrNotMember
			}
			return s.cfg.Status.FromLeader(ctx), nil
		}),
		SetReplica.Handle(s.setReplica),
		RemoveReplica.Handle(s.removeReplica),
		FailOver.Handle(s.planFailover),
		Return.Handle(s.planReturn),
		SetAuto.Handle(s.setAuto),
		SetSync.Handle(s.setSync),
		Dismiss.Handle(s.dismiss),
		TestFence.Handle(s.testFence),
		ExpectRestart.Handle(s.expectRestart),
	}
}
