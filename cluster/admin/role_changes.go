package admin

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// ListRoleChanges is the endpoint of RoleChangeRoutes.
var ListRoleChanges = Endpoint[None, []RoleChange]{Method: "GET", Path: "/v1/backends/replicas/history", Access: AccessRead,
	Summary: "List the switchovers, failovers and returns of the last 30 days, newest first."}

// RoleChange is a switchover, a failover or a return, whatever its result.
type RoleChange struct {
	Job     uint32    `json:"job"`
	Kind    string    `json:"kind"`              // switch-over, fail-over or return
	Backend string    `json:"backend"`           // that was active before, or returns
	Replica string    `json:"replica,omitempty"` // that takes over
	Started time.Time `json:"started"`
	By      string    `json:"by,omitempty"`
	State   string    `json:"state"`            // waiting, running, failed, done or aborted
	Step    string    `json:"step,omitempty"`   // the last one that it has begun
	Result  string    `json:"result,omitempty"` // for people
	Error   string    `json:"error,omitempty"`  // why it has failed, what it waits for, or what it has left to do
}

// Open reports whether the job is still waiting or running.
func (c RoleChange) Open() bool { return c.State == "waiting" || c.State == "running" }

// RoleChangeRoutes lists the jobs of several services together.
func RoleChangeRoutes(sources ...func() []RoleChange) []Route {
	return []Route{ListRoleChanges.Handle(func(context.Context, None) ([]RoleChange, error) {
		list := []RoleChange{}
		for _, source := range sources {
			list = append(list, source()...)
		}
		slices.SortFunc(list, func(a, b RoleChange) int { return cmp.Compare(b.Job, a.Job) })
		return list, nil
	})}
}
