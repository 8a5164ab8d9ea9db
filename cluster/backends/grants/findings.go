package grants

import (
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

func (s *Service) findings() (list []admin.Finding) {
	v := s.host.State()

	// The leader reports these, because a compromised agent would not.
	if _, err := s.host.Leading(); err == nil {
		for n := range v.Nodes {
			if n.Role == fsm.RoleAgent && !n.Limited() {
				list = append(list, unlimited(n.ID))
			}
		}
	}

	if missing := lacking(v, s.host.ID, s.refusedServers()); len(missing) > 0 {
		self, _ := v.Node(s.host.ID)
		list = append(list, notGranted(self, missing))
	}
	return list
}

// refusedServers returns the servers for which this agent's claims or writes were refused.
func (s *Service) refusedServers() []mbox.Server {
	s.mu.Lock()
	defer s.mu.Unlock()

	servers := []mbox.Server{s.refused}
	for _, l := range s.logins {
		if !l.refusedAt.IsZero() {
			servers = append(servers, l.servers...)
		}
	}

	slices.Sort(servers)
	unnamed := func(server mbox.Server) bool { return server == "" || server == fsm.AllBackends }
	return slices.DeleteFunc(slices.Compact(servers), unnamed)
}

func unlimited(agent string) admin.Finding {
	return admin.Finding{Level: admin.LevelNotice, Kind: "agent", Subject: agent,
		Detail: "may change the records of every backend, and so may an intruder on its host",
		Diagnosis: admin.Diagnose("unlimited", "Agent "+agent+" may write for every backend",
			admin.See("docs/reference/backend-manual-setup.md#limit-an-agent-to-its-backend").When("to limit it"))}
}

func notGranted(agent fsm.Node, missing []mbox.Server) admin.Finding {
	return admin.Finding{Level: admin.LevelProblem, Kind: "agent", Subject: agent.ID,
		Detail: "may not write for " + words(missing) + ", so folder changes fail there: " +
			"the coordinators cannot verify the MUPDATE login that Cyrus uses at this agent",
		Diagnosis: admin.Diagnose("not-granted", "Agent "+agent.ID+" may not write for a backend",
			admin.Run(admin.Suggest("node backends", agent.ID)+" "+words(append(agent.Backends(), missing...))).
				When("if that Cyrus server runs on this agent's host"))}
}

func words(servers []mbox.Server) string {
	quoted := make([]string, len(servers))
	for i, server := range servers {
		quoted[i] = admin.ShellWord(server)
	}
	return strings.Join(quoted, " ")
}
