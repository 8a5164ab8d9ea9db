package admin

import "strings"

// Zone is a failure domain, and what its loss would cost. Nodes that are down elsewhere count as lost too.
type Zone struct {
	Name     string   `json:"name"`
	Nodes    []string `json:"nodes,omitempty"`
	Backends []string `json:"backends,omitempty"` // including replicas

	LosesQuorum    bool     `json:"loses_quorum"`
	LosesFrontends bool     `json:"loses_frontends"`        // no frontend serves elsewhere
	LosesPairs     []string `json:"loses_pairs,omitempty"`  // backends whose replica is also here
	Unreplicated   []string `json:"unreplicated,omitempty"` // backends with mailboxes and no replica
	FailOver       []string `json:"fail_over,omitempty"`    // backends whose replica is not known to be here
}

// Critical reports whether the zone's loss would cause an outage that no failover ends.
func (z Zone) Critical() bool {
	return z.LosesQuorum || z.LosesFrontends || len(z.LosesPairs)+len(z.Unreplicated) > 0
}

// Cost completes "its loss would cost".
func (z Zone) Cost() string {
	var parts []string
	if z.LosesQuorum {
		parts = append(parts, "the quorum")
	}
	if z.LosesFrontends {
		parts = append(parts, "all frontends")
	}
	if len(z.LosesPairs) > 0 {
		parts = append(parts, "both servers of a pair ("+Few(z.LosesPairs)+")")
	}
	if len(z.Unreplicated) > 0 {
		parts = append(parts, Few(z.Unreplicated)+" (no replica)")
	}
	if len(z.FailOver) > 0 {
		parts = append(parts, "a failover of "+Few(z.FailOver))
	}

	if len(parts) == 0 {
		return "only redundancy"
	}
	return strings.Join(parts, "; ")
}

// ServesMail reports whether a node is a frontend, or a coordinator that is also one.
func (n NodeStatus) ServesMail() bool {
	advertised := n.Services["frontend"] != "" || n.Services["imap"] != "" || n.Services["lmtp"] != ""
	return n.Role == "frontend" || advertised && n.Role != "agent"
}

// ConfiguredRole returns the node's node.role. Unlike Role, which scripts rely on, it can be "both".
func (n NodeStatus) ConfiguredRole() string {
	if n.Role == "coordinator" && n.ServesMail() {
		return "both"
	}
	return n.Role
}
