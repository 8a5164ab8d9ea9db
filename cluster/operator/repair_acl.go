package operator

import (
	"fmt"
	"strings"

	"murder/cluster/consensus/lineage"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// maxRevoked is how many mailboxes a refusal names.
const maxRevoked = 20

// refuseRevokedRights refuses to choose a copy that has missed a revocation, because a backend enforces its own ACLs. A user's
// folders follow the inbox, so until that is on the server they are all judged together.
func (r *repair) refuseRevokedRights(server mbox.Server) error {
	var list []string
	check := func(e mbox.Entry) {
		if ids := revokedAt(r.view, e, server); len(ids) > 0 {
			list = append(list, fmt.Sprintf("%s (%s)", e.Name, strings.Join(ids, ", ")))
		}
	}
	root, ok := r.view.Get(fsm.MoveRoot(r.name))
	if !ok || root.Location.Server() == server {
		check(r.cur)
	} else {
		check(root)
		r.view.Ascend(root.Name+".", func(e mbox.Entry) bool {
			if fsm.MoveRoot(e.Name) != root.Name {
				return false
			}
			if len(list) == maxRevoked {
				list = append(list, "...")
				return false
			}
			check(e)
			return true
		})
	}
	if len(list) == 0 {
		return nil
	}
	return outcome.Refuse("the copy at %s grants rights that may have been revoked since: %s. They would apply again: "+
		"add --force, and then remove them at once with deleteacl in cyradm", server, strings.Join(list, ", "))
}

// revokedAt returns who has more rights in a server's claim than in the record, unless the record has never changed.
func revokedAt(v *fsm.View, record mbox.Entry, server mbox.Server) (ids []string) {
	for _, c := range v.Conflict(record.Name) {
		if c.Claimant == server && record.State == mbox.Active {
			ids = c.ACL.Beyond(record.ACL)
		}
	}
	if len(ids) == 0 || !lineage.Updated(v, record.Name).Possibly() {
		return nil
	}
	return ids
}
