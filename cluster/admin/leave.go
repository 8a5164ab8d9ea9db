package admin

import (
	"fmt"
)

// LeaveReport is the plan or the result of a backend's leaving the cluster with its mail.
type LeaveReport struct {
	BackendReport
	Users     int            `json:"users"`
	InCluster bool           `json:"in_cluster"`          // the registry or the map had it before this request
	Agents    map[string]int `json:"agents,omitempty"`    // its agents, and for how many backends each writes
	Obstacles []string       `json:"obstacles,omitempty"` // each with its remedy
}

// CountNames is Count, followed by the first few names.
func CountNames[S ~string](names []S, noun string) string {
	const shown = 10
	if len(names) == 0 {
		return Count(0, noun)
	}

	var list []string
	for _, name := range names[:min(len(names), shown)] {
		list = append(list, Printable(string(name)))
	}
	return fmt.Sprintf("%s (%s)", Count(len(names), noun), Examples(list, len(names)))
}
