package operator

import (
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

// backendsOfAgents returns the backends that run on each agent's host. A node is named after its host by default.
// Grants come second: they cover every backend that shares a MUPDATE identity.
func backendsOfAgents(v *fsm.View) map[string][]string {
	known := make(map[mbox.Server]bool)
	for c := range v.Servers {
		known[c.Server] = true
	}
	for b := range v.RegisteredBackends {
		known[b.Name] = true
	}

	hosted := make(map[string][]string)
	for n := range v.Nodes {
		if n.Role != fsm.RoleAgent {
			continue
		}
		var namesakes, granted []string
		for server := range known {
			if strings.HasPrefix(string(server)+".", n.ID+".") {
				namesakes = append(namesakes, string(server))
			} else if n.Limited() && v.WritesFor(n.ID, server) {
				granted = append(granted, string(server))
			}
		}
		hosted[n.ID] = namesakes
		if len(namesakes) == 0 {
			hosted[n.ID] = granted
		}
		slices.Sort(hosted[n.ID])
	}
	return hosted
}

// blameHosts makes a dead host one problem, that of its backend. It also drops the advice to remove the agent: the
// backend needs it when the host returns.
func (s site) blameHosts(list []admin.Finding) {
	down := make(map[string]*admin.Finding)
	for i, f := range list {
		// If a host drops packets, its services time out one after the other.
		silent := f.Verdict == admin.VerdictDown || f.Verdict == "service-down" || f.Verdict == admin.VerdictSlow
		if f.Outage && silent {
			down[f.Subject] = &list[i]
		}
	}
	serves := func(backend string) bool { return down[backend] == nil && !slices.Contains(s.fenced, backend) }

	for i := range list {
		f := &list[i]
		backends := s.agents[f.Subject]
		if f.Kind != "node" || f.Verdict != admin.VerdictDown || len(backends) == 0 {
			continue
		}

		f.Advise(checkDaemon(f.Subject),
			admin.See("docs/runbooks/dead-node.md#replace-a-dead-frontend-or-agent").
				When("if only the agent's data is lost"))
		if slices.ContainsFunc(backends, serves) {
			continue
		}

		for _, backend := range backends {
			if outage := down[backend]; outage != nil {
				f.CausedBy = backend
				outage.Detail += "; its agent " + f.Subject + " does not respond either, so the host may be off or cut off"
			}
		}
		if f.CausedBy == "" { // the failover's findings say what is left to do
			f.Level, f.Impact = admin.LevelNotice, "Its backend "+admin.Few(backends)+" is fenced, and needs it only to return."
		}
		isStall := func(other admin.Finding) bool { return other.Kind == "stalled" && other.Subject == f.Subject }
		if at := slices.IndexFunc(list, isStall); at >= 0 {
			list[at].Level, list[at].CausedBy = admin.LevelNotice, f.CausedBy
		}
	}
}
