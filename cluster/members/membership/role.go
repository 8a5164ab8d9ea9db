package membership

import (
	"murder/cluster/peer/identity"
	"murder/fsm"
)

// RoleOf is a role as certificates and tokens name it.
func RoleOf(r fsm.Role) identity.Role { return identity.Role(r.String()) }

// RoleInMap is the same as the map keeps it.
func RoleInMap(r identity.Role) fsm.Role {
	switch r.Member() {
	case identity.Coordinator:
		return fsm.RoleCoordinator
	case identity.Frontend:
		return fsm.RoleFrontend
	}
	return fsm.RoleAgent
}
