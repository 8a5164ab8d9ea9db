package identity

import "regexp"

// Role says what a node is for.
type Role string

// Roles. Both is a coordinator that also runs the mail frontends: in the cluster it is a coordinator.
const (
	Coordinator Role = "coordinator"
	Frontend    Role = "frontend"
	Both        Role = "both"
	Agent       Role = "agent"
)

// Member is the role that certificate, token and registry carry.
func (r Role) Member() Role {
	if r == Both {
		return Coordinator
	}
	return r
}

// ValidID reports whether a node or a cluster may be called so.
func ValidID(id string) bool { return nodeIDPattern.MatchString(id) }

var nodeIDPattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
