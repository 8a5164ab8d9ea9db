package failover

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/backends"
	"murder/cluster/pairs/relay"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// stalledBy names the coordinators for which a server's connections to MUPDATE may wait, or returns "". Cyrus tries each address
// for client_timeout, and stays with a hung one (backend.c, backend_connect). An agent avoids both, and a refusal costs no time.
func (s *Service) stalledBy(ctx context.Context, server mbox.Server) string {
	ctx, cancel := context.WithTimeout(ctx, 2*service.CallTimeout)
	defer cancel()
	coordinators := service.Nodes(s.host.State(), func(n fsm.Node) bool { return n.Role == fsm.RoleCoordinator })
	stalled := service.Parallel(coordinators, func(n fsm.Node) string {
		if s.cfg.Status.Ping(ctx, n) == nil || backends.Exited(s.host.Network, n) {
			return ""
		}
		return n.ID
	})

	viaAgent := func(o relay.Observation) bool { return o.Agent != "" }
	if viaAgent(relay.Observe(ctx, s.host, server, viaAgent)) {
		return ""
	}
	names := slices.DeleteFunc(slices.Sorted(stalled), func(id string) bool { return id == "" })
	return strings.Join(names, ", ")
}

// stallAdvice explains a result of stalledBy. each is what makes the server connect to MUPDATE.
func stallAdvice(coordinators string, server mbox.Server, each string) string {
	return fmt.Sprintf("coordinator %s does not respond. Without an agent, %s can wait for it for each %s. "+
		"Start that coordinator, or remove its address from the name in mupdate_server", coordinators, server, each)
}

// StalledReturn returns why a return would disturb the users of the successor, or "". Cyrus waits with mailboxes.db locked.
func (s *Service) StalledReturn(ctx context.Context, successor mbox.Server) string {
	if coordinators := s.stalledBy(ctx, successor); coordinators != "" {
		return stallAdvice(coordinators, successor, "user, which blocks all its logins and deliveries")
	}
	return ""
}

// stallWarning is the line of a failover's plan for a result of stalledBy.
func stallWarning(coordinators string, replica mbox.Server, noJournal bool) string {
	switch {
	case coordinators == "":
		return ""
	case noJournal:
		return "\nWARNING: " + stallAdvice(coordinators, replica, "user that switches, because its Cyrus is older than 3.6") + "."
	}
	return "\nNote: " + stallAdvice(coordinators, replica, "ACL that the failover corrects, and each later folder change") + "."
}
