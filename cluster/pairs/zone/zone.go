// Package zone translates an operation on a whole zone into failovers, switchovers and returns of single backends.
//
// It changes nothing and stores nothing. murderctl plans and applies each step through the route for one backend, which has all
// safety checks. The steps follow from the present roles (steps.go), so repeating an operation continues it.
package zone

import (
	"context"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/pairs/switchover"
	"murder/fsm"
	"murder/internal/mbox"
)

// Action is an operation on a zone, or on one backend.
type Action string

// The actions. Cancel stops switchovers.
const (
	FailOver   Action = "fail-over"
	SwitchOver Action = "switch-over"
	Return     Action = "return"
	Cancel     Action = "cancel"
)

// Request names an operation on a zone.
type Request struct {
	Zone   string `json:"zone"`
	Action Action `json:"action"`
}

// Outline has a step for each server in the zone.
type Outline struct {
	Zone  string `json:"zone"`
	Steps []Step `json:"steps"`
	// LoseReplica are the servers outside the zone that have no replica while it is off, including those that take over.
	LoseReplica []string `json:"lose_replica,omitempty"`
	// DeferMail are those of LoseReplica that require synchronous replication.
	DeferMail []string `json:"defer_mail,omitempty"`
	Unzoned   []string `json:"unzoned,omitempty"` // servers that may be in the zone too
	// OtherZones shows a misspelled zone, whose servers would be left out.
	OtherZones []string `json:"other_zones,omitempty"`
}

// Step says what becomes of one server. It has an Action, or Blocked, or Note.
type Step struct {
	Server  string `json:"server"`
	Action  Action `json:"action,omitempty"`
	Backend string `json:"backend,omitempty"` // of the action: the server, or for a switchover back to it, its partner
	Blocked string `json:"blocked,omitempty"` // why what it needs is not possible
	Note    string `json:"note,omitempty"`    // why it needs nothing
}

// Steps is the endpoint of Routes. Its timeout lets the client wait for an election, because the leader may have been in the zone.
var Steps = admin.Endpoint[Request, Outline]{Method: "POST", Path: "/v1/backends/zone-steps", Access: admin.AccessAdmin, ReadOnly: true, Timeout: 40 * time.Second,
	Summary: "List what each server of a zone needs for the action `fail-over`, `switch-over`, `cancel` or `return`. On a coordinator."}

// Routes returns the package's part of the admin API.
func Routes(registry *backends.Registry) []admin.Route {
	return []admin.Route{Steps.Handle(func(ctx context.Context, req Request) (Outline, error) {
		v, err := registry.Admin(backends.ReachFenced).Begin(ctx, backends.Operation{Name: "operations on a zone"})
		if err != nil {
			return Outline{}, err
		}
		return outline(req, serversOf(v, registry.Names(backends.InUse|backends.Registered)))
	})}
}

// server is what decides a step.
type server struct {
	fsm.Pair
	name              mbox.Server
	zone, partnerZone string
	mailboxes         int
	requiresSync      bool
	partnerFenced     bool
	switchingFrom     mbox.Server // the source of its unfinished switchover, in either direction
	// evacuated means that it last lost its users in a switchover of its zone.
	evacuated bool
}

func serversOf(v *fsm.View, names []mbox.Server) (list []server) {
	latest := map[mbox.Server]switchover.Status{}
	for _, s := range switchover.Latest(v) {
		latest[mbox.Server(s.Backend)] = s
	}

	for _, name := range names {
		pair, last := v.Pair(name), latest[name]
		record, _ := v.Backend(name)
		partner, _ := v.Backend(pair.Partner)
		mailboxes, _ := v.Count(name)
		job, _ := v.Job(last.Job)

		s := server{Pair: pair, name: name, zone: record.Zone, partnerZone: partner.Zone, mailboxes: mailboxes,
			requiresSync: v.SyncMode(name) == fsm.SyncRequire, partnerFenced: v.Fenced(pair.Partner),
			evacuated: last.Switched && last.Zone == record.Zone && last.Replica == string(pair.Partner) && job.Created > record.FencedAt}
		if open, ok := v.SwitchoverOf(name); ok {
			s.switchingFrom = open.From
		}
		list = append(list, s)
	}
	return list
}
