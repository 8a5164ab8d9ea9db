package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"
)

const pathRoleChanges = "/v1/backends/replicas/history"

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
	route := Route{Method: "GET", Path: pathRoleChanges, Access: AccessRead, Summary: "List the switchovers, failovers and returns of the last 30 days, newest first."}
	return []Route{JSON(route, func(context.Context, *http.Request, None) ([]RoleChange, error) {
		list := []RoleChange{}
		for _, source := range sources {
			list = append(list, source()...)
		}
		slices.SortFunc(list, func(a, b RoleChange) int { return cmp.Compare(b.Job, a.Job) })
		return list, nil
	})}
}

// RoleChanges lists the recent switchovers, failovers and returns, newest first.
func (c *Client) RoleChanges(ctx context.Context) ([]RoleChange, error) {
	return Call[[]RoleChange](ctx, c, http.MethodGet, pathRoleChanges, nil)
}
