package operator

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
)

// site is what decides how the loss of a node affects mail.
type site struct {
	admin.Status
	backends   []string // that hold mailboxes
	replicated []string // backends that have a replica
	fenced     []string
	agents     map[string][]string // the backends on each agent's host
	migrating  bool                // Cyrus's own frontends may still serve all users
}

func siteOf(status admin.Status, v *fsm.View) site {
	s := site{Status: status, agents: backendsOfAgents(v), migrating: isMigrating(v)}
	for c := range v.Servers {
		if !v.Standby(c.Server) {
			s.backends = append(s.backends, string(c.Server))
		}
	}
	for b := range v.RegisteredBackends {
		if v.Fenced(b.Name) {
			s.fenced = append(s.fenced, string(b.Name))
		}
		if b.ReplicaOf != "" {
			s.replicated = append(s.replicated, string(b.ReplicaOf))
		}
	}
	return s
}

// isMigrating reads the setting of migration.Phase, whose package this one may not import.
func isMigrating(v *fsm.View) bool {
	var setting struct {
		Phase string `json:"phase"`
	}
	err := json.Unmarshal([]byte(v.Setting(fsm.SettingMigration)), &setting)
	return err == nil && (setting.Phase == admin.PhaseFollow || setting.Phase == admin.PhaseLead)
}

// withImpacts completes the findings with what lost nodes, lost zones and a lost quorum mean for mail.
func (s site) withImpacts(list []admin.Finding) []admin.Finding {
	troubled := slices.ContainsFunc(list, affectsMail) ||
		slices.ContainsFunc(s.Nodes, func(m admin.NodeStatus) bool { return m.Error != "" && (m.Role == "agent" || m.ServesMail()) })

	var lost []string
	noSpare := slices.IndexFunc(list, func(f admin.Finding) bool { return f.Verdict == noSpareVoter })
	for i, f := range list {
		m, _ := s.Member(f.Subject)
		if f.Kind == "node" && inOtherCluster(m) {
			list[i].Impact, list[i].Urgency = secondClusterImpact, admin.UrgencyNow
			continue
		}
		if f.Kind == "node" && m.ServesMail() && !s.hasFrontendInService() && !s.migrating { // also if it is only drained
			list[i].Level, list[i].Urgency, list[i].Impact = admin.LevelProblem, admin.UrgencyNow, noFrontendImpact
		}
		if f.Kind != "node" || m.Error == "" || m.Refused != "" {
			continue
		}
		list[i].Impact = s.impactOfLoss(m, troubled)
		if m.Role == "coordinator" {
			lost = append(lost, m.ID)
		}
		if noSpare >= 0 && m.Suffrage == "voter" { // the impact has said it
			list[noSpare].CausedBy = m.ID
		}
	}
	s.blameHosts(list)

	if s.VotersUp < s.Quorum && s.Leader == "" && slices.ContainsFunc(s.Nodes, s.relays) {
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "replica", Urgency: admin.UrgencyNow,
			Detail: "replication through the coordinators has stopped, unless a majority of them works out of this node's reach: there is no quorum",
			Impact: "New mail on " + admin.Few(s.replicated) + " is not replicated.",
			Diagnosis: admin.Diagnose("no-quorum", "Replication needs a quorum",
				admin.Do("restore the quorum; replication then resumes automatically"))})
	}
	if exposed := s.withoutAgent(); len(lost) > 0 && len(exposed) > 0 && s.VotersUp >= s.Quorum {
		list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "agent",
			Detail: "no agent is known for " + admin.Few(exposed) + ": folder changes there can stall or fail while mupdate_server leads to " + admin.Few(lost),
			Diagnosis: admin.Diagnose("none", "Agents would protect backends from a failed coordinator",
				admin.Do("take its address out of mupdate_server").When("for a long outage"),
				admin.Do("run an agent on each backend").When("to prevent this").
					See("docs/reference/backend-manual-setup.md#add-agents-to-a-running-site"))})
	}
	return append(s.lostZones(list), list...)
}

const noFrontendImpact = "The cluster has no frontend in service for its clients and mail."

func (s site) hasFrontendInService() bool {
	return slices.ContainsFunc(s.Nodes, func(m admin.NodeStatus) bool {
		return m.ServesMail() && m.Error == "" && !m.Draining && m.State != "draining"
	})
}

func affectsMail(f admin.Finding) bool {
	return urgencyOf(f) == admin.UrgencyNow || f.Level == admin.LevelProblem && (f.Kind == "replica" || f.Kind == "fence")
}

func (s site) relays(m admin.NodeStatus) bool {
	return len(s.replicated) > 0 && m.Role == "coordinator" && m.Services["csync"] != ""
}

// impactOfLoss says what it means for users that a node is down. troubled is whether anything else affects mail.
//
// A delivery does not use MUPDATE, but needs the locks that Cyrus holds while it waits for a coordinator: the user's during a folder
// change, and that of mailboxes.db during a change of annotations (mboxlist.c, mboxlist_createmailbox and mboxlist_update).
func (s site) impactOfLoss(m admin.NodeStatus, troubled bool) string {
	if m.Role == "agent" {
		return "Folders on its backend cannot be changed, deliveries can wait behind such a change, and any replication through it stops."
	}

	var parts []string
	if m.ServesMail() && s.hasFrontendInService() {
		parts = append(parts, "Its clients and mail must use another frontend.")
	} else if m.ServesMail() {
		parts = append(parts, noFrontendImpact)
	}
	refuses := strings.Contains(m.Error, "connection refused") // so Cyrus does not wait for it
	if exposed := s.withoutAgent(); m.Role == "coordinator" && !refuses && len(exposed) > 0 {
		parts = append(parts, "Folder changes on "+admin.Few(exposed)+" can stall, and hold up logins and deliveries.")
	}
	if s.VotersUp < s.Quorum {
		return strings.Join(parts, " ")
	}

	leader, _ := s.Member(s.Leader)
	if s.relays(m) && !slices.Contains(leader.ReplicatingWithout, m.ID) {
		parts = append(parts, "Replication is not confirmed to work without it.")
	}
	if len(parts) == 0 && !troubled {
		parts = append(parts, "Mail is not affected.")
	}
	if m.Suffrage == "voter" && s.VotersUp == s.Quorum {
		parts = append(parts, "One more failure stops folder changes.")
	}
	return strings.Join(parts, " ")
}

// withoutAgent returns the backends that may connect to coordinators for MUPDATE: all whose last known login was not at an agent.
func (s site) withoutAgent() (list []string) {
	for _, backend := range s.backends {
		var last time.Time
		direct := true
		for _, m := range s.Nodes {
			if at := m.BackendLogins[backend]; at.After(last) {
				last, direct = at, m.Role != "agent"
			}
		}
		if direct {
			list = append(list, backend)
		}
	}
	return list
}
