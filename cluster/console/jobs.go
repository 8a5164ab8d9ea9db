package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/moves/move"
)

const (
	maxPlans       = 10
	movesPerPlan   = 20
	maxRoleChanges = 50
)

// plan is a set of moves.
type plan struct{ move.PlanStatus }

// Progress is the line below its progress bar.
func (p plan) Progress() string {
	text := fmt.Sprintf("%s of %s moved", num(p.Done), num(p.Total))
	if p.State != move.PlanRunning && p.State != move.PlanDone {
		text += ", " + strings.Replace(p.State, move.PlanSleeping, "outside its time window", 1)
	}
	if p.SecondsLeft != nil && p.State == move.PlanRunning {
		text += ", about " + duration(time.Duration(*p.SecondsLeft*float64(time.Second))) + " left"
	}
	return text
}

// fetchPlans returns the plans that need an operator, then those that run, then the latest of the others.
func (c *Console) fetchPlans(ctx context.Context) ([]plan, error) {
	all, err := move.ListPlans.Do(ctx, c.cfg.API)
	var plans []plan
	for _, p := range all {
		plans = append(plans, plan{p})
	}
	rank := func(p plan) int { return slices.Index([]bool{p.Failed > 0, !p.Finished(), true}, true) }
	slices.SortFunc(plans, func(a, b plan) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(b.ID, a.ID)) })
	return plans, err
}

// upgrade is a rolling upgrade, as far as the versions of the nodes show it.
type upgrade struct {
	Versions []versionGroup
	Drained  []string
	State    string
	Command  string
}

type versionGroup struct {
	Version string
	Nodes   []string
}

// upgradeOf returns nil if all nodes run the same version and the cluster uses it.
func upgradeOf(s admin.Status) *upgrade {
	var u upgrade
	nodes := make(map[string][]string)
	for _, n := range s.Nodes {
		nodes[n.Version] = append(nodes[n.Version], n.ID)
		if n.Draining || n.State == "draining" {
			u.Drained = append(u.Drained, n.ID)
		}
	}
	delete(nodes, "")
	for _, version := range slices.Sorted(maps.Keys(nodes)) {
		u.Versions = append(u.Versions, versionGroup{version, nodes[version]})
	}
	switch {
	case len(nodes) > 1:
		u.State, u.Command = fmt.Sprintf("the nodes run %d versions", len(nodes)), "murderctl cluster upgrade --plan"
	case s.VersionPossible > s.Version:
		u.State, u.Command = "not finalized, so nodes can still be downgraded", "murderctl cluster finalize"
	default:
		return nil
	}
	return &u
}

type jobsPage struct {
	frame
	Plans     []plan
	Omitted   int
	Stuck     []trouble
	Upgrade   *upgrade
	Status    admin.Status
	Migration admin.MigrationStatus

	RoleChanges  []roleChange
	OlderChanges int
}

func (c *Console) jobs(w http.ResponseWriter, r *http.Request) {
	p := jobsPage{frame: c.frame(w, r, "Jobs")}
	ctx, cancel := context.WithTimeout(r.Context(), queryTimeout)
	defer cancel()
	var plans []plan
	var findings []admin.Finding
	var changes []roleChange
	var changesErr, plansErr, statusErr, findingsErr, migrationErr error
	together(
		func() {
			plans, plansErr = c.plans.get()
			for _, summary := range plans[:min(len(plans), maxPlans)] {
				status, err := move.GetPlan.At(fmt.Sprint(summary.ID)).With("limit", fmt.Sprint(movesPerPlan)).Do(ctx, c.cfg.API)
				if err != nil {
					status, plansErr = summary.PlanStatus, err
				}
				p.Plans = append(p.Plans, plan{status})
			}
		},
		func() { p.Status, statusErr = c.status.get() },
		func() { findings, findingsErr = c.findings.get() },
		func() { p.Migration, migrationErr = admin.GetMigration.Do(ctx, c.cfg.API) },
		func() { changes, changesErr = c.fetchRoleChanges(ctx) },
	)
	p.failed("The moves", plansErr)
	p.failed("The cluster status", statusErr)
	p.failed("The findings", findingsErr)
	p.failed("The migration", migrationErr)
	p.failed("The switchovers and failovers", changesErr)
	p.RoleChanges = changes[:min(len(changes), maxRoleChanges)]
	p.OlderChanges = len(changes) - len(p.RoleChanges)
	p.Upgrade, p.Omitted = upgradeOf(p.Status), len(plans)-len(p.Plans)
	var stuck, failed, open int
	for _, f := range findings {
		if f.Kind == "transfer" { // also those that were started at a backend
			p.Stuck = append(p.Stuck, findingTrouble(f, p.Status))
			stuck += p.Stuck[len(p.Stuck)-1].Count
		}
	}
	for _, plan := range plans {
		failed, open = failed+plan.Failed, open+plan.Running+plan.Waiting
	}
	var parts []string
	add := func(holds bool, text string) {
		if holds {
			parts = append(parts, text)
		}
	}
	for _, change := range changes[:min(len(changes), joinAbove)] {
		add(change.Open(), change.Title()+" is not finished.")
	}
	add(stuck > 0, count(stuck, "move is", "moves are")+" stuck.")
	add(failed > 0, count(failed, "move has", "moves have")+" failed.")
	add(open > 0, count(open, "move is", "moves are")+" running or waiting.")
	add(p.Upgrade != nil, "An upgrade is not finished.")
	add(p.Migration.Phase == admin.PhaseFollow || p.Migration.Phase == admin.PhaseLead, "A migration is in progress.")
	add(len(parts) == 0 && len(p.Notes) > 0, "Not all jobs could be read.")
	add(len(parts) == 0, "No job is running.")
	p.Headline, p.Detail = strings.Join(parts, " "), "Jobs are started and stopped with murderctl."
	c.render(w, http.StatusOK, "jobs", p)
}
