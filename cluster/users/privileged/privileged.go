// Package privileged keeps the help desk away from administrators and service accounts. No single node knows them all:
// frontends have the sources of users, and only coordinators have move.authname.
package privileged

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

var callPrivileges = service.Method[string, []string]{Name: "user-privileges", Access: service.Relayed}

// Lookup returns what privileges this node gives a user, such as "an administrator", or nothing for an ordinary user.
type Lookup func(ctx context.Context, user string) ([]string, error)

// Service implements admin.Guard. Call Register before the node starts.
type Service struct{ host *service.Host }

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, lookup Lookup) {
	s.host = h
	h.Register(service.Service{Name: "privileged", Calls: []service.Call{
		callPrivileges.Handle(func(ctx context.Context, _ identity.Member, user string) ([]string, error) {
			ctx, cancel := context.WithTimeout(ctx, 2*service.CallTimeout)
			defer cancel()
			return lookup(ctx, user)
		}),
	}})
}

// CheckOrdinary implements admin.Guard.
func (s *Service) CheckOrdinary(ctx context.Context, user mbox.UserID) error {
	nodes := slices.Collect(s.host.State().Nodes)
	return decide(user, nodes, service.Survey(ctx, s.host, callPrivileges, string(user)))
}

// decide needs a response from every node that serves users, because a site may list its administrators on one frontend
// only. Coordinators share their service accounts, so one of them is enough.
func decide(user mbox.UserID, nodes []fsm.Node, found service.Surveyed[string]) error {
	if len(found.Items) > 0 {
		return &admin.Error{Code: http.StatusForbidden, Message: fmt.Sprintf("%s is %s, so your role cannot change this account", user, found.Items[0]),
			Hint: "ask an administrator"}
	}

	coordinators := 0
	for _, n := range nodes {
		why, missing := found.Missing[n.ID]
		switch {
		case missing && backends.ServesClients(n):
			return errUnknown(user, "node "+n.ID+": "+admin.BriefError(why))
		case !missing && n.Role == fsm.RoleCoordinator:
			coordinators++
		}
	}
	if coordinators == 0 || found.Only != "" {
		return errUnknown(user, "no coordinator responded")
	}
	return nil
}

func errUnknown(user mbox.UserID, why string) error {
	return &admin.Error{Code: http.StatusServiceUnavailable, Message: fmt.Sprintf("cannot check whether %s is an administrator: %s", user, why),
		Hint: "try again later, or ask an administrator"}
}
