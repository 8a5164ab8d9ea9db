package backends

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/brake"
	"murder/internal/mbox"
)

// A server leaves with its mail in two steps. First root makes it standalone, for which its agent only reads a plan.
// Its records stay, so its mail is deferred. Then an operator on a coordinator removes them. By then the server neither
// pushes nor accepts the cluster's logins, so nothing that happens to the map can reach its mailboxes.

var callLeavePlan = service.Method[string, admin.LeaveReport]{Name: "backend-leave-plan", Access: service.AnyMember}

const (
	copySearchLimit = 20 * time.Second // less than a call's limit
	copySearchBatch = 200
)

var leaving = Operation{Name: "requests to leave"}

// requestLeavePlan runs on any node.
func (r *Registry) requestLeavePlan(ctx context.Context, server string) (report admin.LeaveReport, err error) {
	if !r.host.Member() {
		return report, service.ErrNotMember
	}
	if _, err := r.host.Barrier(ctx); err != nil { // fails quickly without a leader
		return report, err
	}
	return callLeavePlan.Leader(ctx, r.host, server)
}

func (r *Registry) serveLeavePlan(ctx context.Context, _ identity.Member, server string) (admin.LeaveReport, error) {
	p, err := r.prepareLeave(ctx, server)
	return p.LeaveReport, err
}

func (r *Registry) prepareLeave(ctx context.Context, typed string) (leavePlan, error) {
	v, err := r.Admin(ReachInService).Begin(ctx, leaving)
	if err != nil {
		return leavePlan{}, err
	}
	name, _ := r.spelling(typed)
	if err := checkName(name); err != nil {
		return leavePlan{}, err
	}

	p := planLeave(v, v.CurrentName(name))
	p.noteLocked(v, r.Admin(ReachInService).Namespace())
	if len(p.Obstacles) == 0 && len(p.roots) > 0 {
		r.searchCopies(ctx, v, &p)
	}
	return p, nil
}

// searchCopies looks at the other backends. Once a name has no record, a push or a round puts any copy of it into the
// map, such as that of a former replica, and its mail would go there.
func (r *Registry) searchCopies(ctx context.Context, v *fsm.View, p *leavePlan) {
	ctx, cancel := context.WithTimeout(ctx, copySearchLimit)
	defer cancel()

	others := slices.DeleteFunc(r.Admin(ReachInService).Named(), func(s mbox.Server) bool { return s == p.name || v.Standby(s) })
	found, errs := make([]mbox.Name, len(others)), make([]error, len(others))
	var wg sync.WaitGroup
	for i, other := range others {
		wg.Go(func() { found[i], errs[i] = r.firstCopy(ctx, other, p.roots) })
	}
	wg.Wait()

	for i, other := range others {
		p.addCopy(v, other, found[i], errs[i])
	}
}

func (r *Registry) firstCopy(ctx context.Context, server mbox.Server, names []mbox.Name) (mbox.Name, error) {
	c, err := r.Admin(ReachInService).Dial(ctx, server)
	if err != nil {
		return "", err
	}
	defer c.Close()

	for batch := range slices.Chunk(names, copySearchBatch) {
		folders, err := c.States(ctx, batch)
		if err != nil {
			return "", err
		}
		if len(folders) > 0 {
			return folders[0].Name, nil
		}
	}
	return "", nil
}

// leave is the second step. The backend stays registered until its last record is gone, so it is safe to repeat.
func (r *Registry) leave(ctx context.Context, req admin.BackendRemoval) (admin.LeaveReport, error) {
	p, err := r.prepareLeave(ctx, req.Server)
	if err != nil || !p.InCluster {
		return p.LeaveReport, err
	}
	if obstacles := slices.Concat(p.Obstacles, p.unsearched); len(obstacles) > 0 {
		return admin.LeaveReport{}, outcome.Refuse("%s cannot leave yet:\n- %s", p.name, strings.Join(obstacles, "\n- "))
	}
	if err := r.checkStandalone(ctx, p); err != nil || !req.Apply {
		return p.LeaveReport, err
	}

	by := mbox.Session{ID: mbox.RepairSession + r.host.ID, Identity: strings.TrimSpace("operator " + req.By), Peer: r.host.ID}
	if n, err := brake.Forget(ctx, directory{r.host}, p.records, by); err != nil {
		return admin.LeaveReport{}, fmt.Errorf("%d of %d records were removed; repeat the command for the rest: %w", n, len(p.records), err)
	}
	req.Server = p.Server
	removal, err := r.remove(ctx, req)
	p.Applied, p.Notes, p.Missing = removal.Applied, removal.Notes, removal.Missing
	return p.LeaveReport, err
}

// checkStandalone refuses a server that has not done the first step. Its agent shows that even while it is down.
func (r *Registry) checkStandalone(ctx context.Context, p leavePlan) error {
	const advice = "first run murderctl backend leave on that server, as root"
	if agents := slices.Sorted(maps.Keys(p.Agents)); len(agents) > 0 {
		return outcome.Refuse("%s still has the agent %s: %s. If you did that with --offline, run %s",
			p.name, agents[0], advice, admin.Suggest("node remove", agents[0]))
	}

	failed := func(failure string) bool { return failure != "" }
	results := gatherProbes(ctx, r.host, callProbe, probeQuery{query: query{p.name, r.host.State().Index()}}, failed)
	if slices.Contains(results, "") {
		return outcome.Refuse("%s still accepts the frontends' login: %s", p.name, advice)
	}
	return nil
}

// directory is the map as package brake needs it.
type directory struct{ host *service.Host }

func (d directory) View() mbox.View { return d.host.State() }

func (d directory) Write(ctx context.Context, writes []mbox.Write) ([]mbox.Verdict, error) {
	return d.host.Write(ctx, writes)
}
