package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
)

// MemberPlan is the plan of "promote", "demote", "remove" or "leave" for one node. The change must be made
// conditional on the returned voters, so that two operators cannot each remove one voter too many.
func MemberPlan(s admin.Status, action, id string) (p admin.Plan, voters []string, err error) {
	if action != "leave" || id != s.Node {
		if err := atCoordinator(s); err != nil {
			return p, nil, err
		}
	}
	for _, n := range s.Nodes {
		if n.Suffrage == "voter" {
			voters = append(voters, n.ID)
		}
	}
	slices.Sort(voters)
	node, _ := s.Member(id)
	change := admin.Change{Action: action, Name: id, From: node.Suffrage}
	after := slices.DeleteFunc(slices.Clone(voters), func(v string) bool { return v == id })
	now := fmt.Sprintf(" (now %d of %d voters respond)", s.VotersUp, s.Voters)
	switch action {
	case "promote":
		change.To, after = "voter", append(after, id)
		p.Summary = fmt.Sprintf("node %s will vote", id) + now
	case "demote":
		change.To = "learner"
		p.Summary = fmt.Sprintf("node %s will keep replicating, but no longer vote", id) + now
	case "remove":
		p.Summary = fmt.Sprintf("node %s will be removed: to bring it back, its data directory must be emptied and the node joined again", id) + now
	case "leave":
		p.Summary = fmt.Sprintf("node %s will disconnect its clients and leave the cluster permanently; %d voters remain", id, len(after))
	}
	p.Subject, p.Changes = id, []admin.Change{change}
	if slices.Sort(after); !slices.Equal(after, voters) {
		p.Changes = append(p.Changes, admin.Change{Action: "set-voters", From: strings.Join(voters, ","), To: strings.Join(after, ",")})
	}
	return p, voters, nil
}

// atCoordinator refuses what only a coordinator may do, before a plan is shown.
func atCoordinator(s admin.Status) error {
	var coordinators []string
	for _, n := range s.Nodes {
		if n.Role == "coordinator" {
			coordinators = append(coordinators, n.ID)
		}
	}
	if n, ok := s.Member(s.Node); !ok || n.Role == "coordinator" || len(coordinators) == 0 {
		return nil
	}
	return &admin.Error{Message: fmt.Sprintf("node %s may not change other nodes", s.Node),
		Hint: "run the command on a coordinator: " + strings.Join(coordinators, ", ")}
}

// RotationPlan is the plan of starting or resuming a key rotation. A rotation starts only if every node can take part.
func RotationPlan(s admin.Status, tokens []admin.TokenInfo, now time.Time) (admin.Plan, error) {
	if err := atCoordinator(s); err != nil {
		return admin.Plan{}, err
	}
	switch {
	case s.ClusterID == "" || s.Keys == nil:
		return admin.Plan{}, &admin.Error{Message: strings.TrimPrefix(fmt.Sprintf("%s, node %s cannot rotate keys", s.Problem, s.Node), ", ")}
	case s.Keys.Step != "":
		return admin.Plan{Changes: []admin.Change{{Action: "resume-rotation", Name: s.ClusterID}},
			Summary: fmt.Sprintf("key rotation in cluster %s is already in progress: this resumes it at step %q", s.ClusterID, s.Keys.Step)}, nil
	case len(s.Keys.Waits) > 0:
		return admin.Plan{}, &admin.Error{Message: "nothing was changed, because every node must take part: " + s.Keys.Waiting(),
			Hint: "start or upgrade them; remove a node that is permanently gone with murderctl node remove NODE"}
	}
	expires := "expires"
	if s.Keys.Expires.Before(now) {
		expires = "expired"
	}
	p := admin.Plan{Changes: []admin.Change{{Action: "rotate-keys", Name: s.ClusterID, From: s.Keys.Authority, Count: len(s.Nodes)}},
		Summary: fmt.Sprintf("cluster %s gets a new certificate authority and a new gossip key (the current CA %s on %s); %d nodes take part, and keep serving",
			s.ClusterID, expires, s.Keys.Expires.Local().Format(time.DateOnly), len(s.Nodes))}
	if slices.ContainsFunc(tokens, func(t admin.TokenInfo) bool { return t.UsesLeft > 0 && t.Expires.After(now) }) {
		p.Summary += "\nexisting join tokens will stop working"
	}
	return p, nil
}

// FinalizePlan is the plan of raising the cluster version.
func FinalizePlan(s admin.Status) admin.Plan {
	plan := admin.Plan{Changes: []admin.Change{{Action: "raise-cluster-version", From: fmt.Sprint(s.Version), To: fmt.Sprint(s.VersionPossible)}},
		Summary: fmt.Sprintf("the cluster version will rise from %d to %d: after that, no node can be downgraded", s.Version, s.VersionPossible)}
	for _, server := range s.VersionInherits {
		plan.Changes = append(plan.Changes, admin.Change{Action: "inherit", Name: server})
		plan.Summary += "\n" + server + " is not registered, and will keep getting the frontends' password"
	}
	for _, backend := range s.VersionProtects {
		plan.Changes = append(plan.Changes, admin.Change{Action: "set-sync", Name: backend, From: "off", To: "prefer"})
		plan.Summary += "\n" + backend + " will get synchronous replication (prefer) as soon as that works; to prevent it: " +
			admin.Suggest("backend replica sync", backend) + " off"
	}
	for _, n := range s.Nodes {
		for _, f := range n.Findings {
			if f.Kind == "local-account" {
				plan.Summary += "\non " + n.ID + ", " + f.Detail + ": see murderctl doctor"
			}
		}
	}
	return plan
}
