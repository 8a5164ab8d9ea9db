package admin

import "fmt"

// MovedAdvice says how to restore a lost quorum if the reporting node has a new address, and is "" otherwise.
func (s Status) MovedAdvice() string {
	for _, m := range s.Nodes {
		if m.ID == s.Node && m.MovedFrom != "" {
			return fmt.Sprintf("start the other coordinators. The address of %s has changed; if all nodes have new addresses, "+
				"run it on its old address %s until murderctl node list shows that all respond (docs/runbooks/recovery.md#all-addresses-have-changed)", m.ID, m.MovedFrom)
		}
	}
	return ""
}
