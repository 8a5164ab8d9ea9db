package console

import (
	"context"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
)

// pairView is a backend with its replica, or the successor of a failover with the server that it has replaced.
type pairView struct {
	Servers     [2]pairMember // the one with the users first
	Replication string
	Automatic   string
	Serving     pairstatus.Status // of the server with the users
	// Verdict says whether acknowledged mail is missing, after a failure. Lost is true unless none is.
	Verdict string
	Lost    bool
	// Unprotected is whether the users' server has no replica that could take over with their recent mail.
	Unprotected bool
}

type pairMember struct {
	Name, Role string
	Backend    backendView
}

// viewPairs sorts the unprotected pairs first.
func (c *Console) viewPairs(statuses []pairstatus.Status, backends []backendView) []pairView {
	byName := make(map[string]backendView)
	for _, b := range backends {
		byName[b.Server] = b
	}
	member := func(name, role string) pairMember { return pairMember{name, role, byName[name]} }

	lacksReplica, hasPredecessor := make(map[string]bool), make(map[string]bool)
	statusOf := make(map[string]pairstatus.Status)
	for _, s := range statuses {
		statusOf[s.Backend] = s
		lacksReplica[s.Backend] = s.Replica == "" && s.LacksReplica()
		if s.State != pairstatus.StateActive {
			hasPredecessor[s.Replica] = true
		}
	}

	var unprotected, others []pairView
	for _, s := range statuses {
		var v pairView
		switch {
		case lacksReplica[s.Backend] && !hasPredecessor[s.Backend]:
			v.Servers[0] = member(s.Backend, "active")
			v.Replication, v.Unprotected = s.RedundancyReason, true
		case s.Replica == "":
			continue
		case s.State == pairstatus.StateActive:
			v.Servers = [2]pairMember{member(s.Backend, "active"), member(s.Replica, "replica")}
			v.Replication, v.Automatic = s.BriefLag(), "off"
			v.Unprotected = s.LacksReplica() || byName[s.Replica].IMAP.Out() || byName[s.Replica].LMTP.Out()
			if s.AutoSeconds > 0 {
				v.Automatic = "after " + (time.Duration(s.AutoSeconds) * time.Second).String()
			}
		case byName[s.Replica].ReplicaOf == s.Backend:
			v.Servers = [2]pairMember{member(s.Backend, "failing over"), member(s.Replica, "replica")}
			v.Replication = "stopped for the failover"
		default:
			successor := byName[s.Replica]
			v.Servers = [2]pairMember{member(s.Replica, successor.role()), member(s.Backend, s.Condition())}
			v.Replication = "none since the failover at " + c.when(s.FencedAt)
			v.Unprotected = lacksReplica[s.Replica]
		}

		v.Serving = statusOf[v.Servers[0].Name]
		if s.Acknowledged != nil {
			v.Verdict, v.Lost = s.DescribeSync(), !s.Acknowledged.Safe || s.LeftBehind > 0
		}
		if v.Unprotected {
			unprotected = append(unprotected, v)
		} else {
			others = append(others, v)
		}
	}
	return append(unprotected, others...)
}

func (b backendView) role() string {
	switch {
	case b.Fenced:
		return "fenced"
	case b.ReplicaOf != "":
		return "replica"
	}
	return "active"
}

// roleChange is a row of the history of all pairs.
type roleChange struct{ admin.RoleChange }

// Title names the operation and its servers.
func (r roleChange) Title() string {
	switch r.Kind {
	case "switch-over":
		return "Switchover from " + r.Backend + " to " + r.Replica
	case "fail-over":
		return "Failover from " + r.Backend + " to " + r.Replica
	}
	return "Return of " + r.Backend
}

// fetchRoleChanges returns the unfinished ones first.
func (c *Console) fetchRoleChanges(ctx context.Context) ([]roleChange, error) {
	all, err := admin.ListRoleChanges.Do(ctx, c.cfg.API)
	var open, finished []roleChange
	for _, change := range all {
		if change.Open() {
			open = append(open, roleChange{change})
		} else {
			finished = append(finished, roleChange{change})
		}
	}
	return append(open, finished...), err
}
