package operator

import (
	"context"
	"fmt"
	"slices"

	"murder/fsm"
	"murder/internal/mbox"
)

// restoreBackends registers the backends of a backup that the cluster lacks, and returns their names. A backend that is
// registered keeps its settings and its password, which may be newer.
func (o *Operator) restoreBackends(ctx context.Context, now, old *fsm.View, apply bool) (names []string, err error) {
	inUse := func(name mbox.Server) bool {
		_, registered := now.Backend(name)
		return registered || now.CurrentName(name) != name
	}
	for b := range old.RegisteredBackends {
		if _, taken := now.BackendByAuthname(b.Login.Authname); taken || inUse(b.Name) || removedSince(now, old, b.Name) {
			continue
		}
		b.FormerNames = slices.DeleteFunc(slices.Clone(b.FormerNames), func(name mbox.Server) bool {
			records, _ := now.Count(name)
			return records > 0 || inUse(name)
		})
		// One without mailboxes may have been retired since, and must pass the frontends' test again.
		records, _ := old.Count(b.Name)
		b.Index, b.Pending = 0, b.Pending || records == 0
		if names = append(names, string(b.Name)); !apply {
			continue
		}
		if err := o.propose(ctx, fsm.PutBackend{Backend: b}); err != nil {
			return nil, fmt.Errorf("restoring backend %s: %w", b.Name, err)
		}
	}
	return names, nil
}

// restoreInherited approves the unregistered servers that a lost cluster used, and returns their names. In the backup's
// own cluster it approves none, because an operator may have withdrawn them. Only a coordinator may approve servers.
func (o *Operator) restoreInherited(ctx context.Context, now, old *fsm.View, apply bool) (names []string, err error) {
	if self, _ := now.Node(o.id); self.Role != fsm.RoleCoordinator || sameHistory(now, old) {
		return nil, nil
	}
	servers := slices.DeleteFunc(old.Inherited(), func(name mbox.Server) bool { return now.Approved(now.CurrentName(name)) })
	for _, name := range servers {
		names = append(names, string(name))
	}
	if !apply || len(servers) == 0 {
		return names, nil
	}

	latest := o.node.State() // restoreBackends may have changed the list
	if err := o.propose(ctx, latest.SetInherited(append(latest.Inherited(), servers...))); err != nil {
		return nil, fmt.Errorf("restoring the unregistered servers: %w", err)
	}
	return names, nil
}

// removedSince reports whether an operator has removed a backend that a backup of the same history has. Registering it again
// would revive its password.
func removedSince(now, old *fsm.View, name mbox.Server) bool {
	_, was := old.Backend(name)
	if _, is := now.Backend(now.CurrentName(name)); !was || is {
		return false
	}
	return sameHistory(now, old)
}

// outOfService reports whether a restore must not put a mailbox on a backend: it has been removed, fenced or made a replica.
// A mailbox that the backup already has on a fenced backend comes back if the map lacks it, so that its mail is deferred.
func outOfService(now, old *fsm.View, name mbox.Server, exists bool) bool {
	return removedSince(now, old, name) || now.Standby(now.CurrentName(name)) && (exists || !old.Fenced(name))
}
