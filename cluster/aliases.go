package cluster

import (
	"murder/cluster/members/bootstrap"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
)

// Role says what a node is for.
type Role = identity.Role

// The roles, as package identity explains them.
const (
	Coordinator = identity.Coordinator
	Frontend    = identity.Frontend
	Both        = identity.Both
	Agent       = identity.Agent
)

// Bootstrap lets nodes that are all configured alike make their cluster by themselves.
type Bootstrap = bootstrap.Config

// ExitVersion ends a process whose program is too old for its cluster.
const ExitVersion = outcome.ExitVersion
