package placement

import (
	"slices"

	"murder/internal/mbox"
)

// Snapshot is a Config as a frontend sends it to a coordinator, which need not have these settings.
type Snapshot struct {
	Policy  Policy              `json:"policy,omitempty"`
	FullAt  int                 `json:"full_at,omitempty"`
	Rules   []Rule              `json:"rules,omitempty"`
	Servers []mbox.Server       `json:"servers,omitempty"`
	Weights map[mbox.Server]int `json:"weights"` // of every backend in use
	Drained []mbox.Server       `json:"drained,omitempty"`
}

// Snapshot evaluates Weight, which must be set, and Accept for the backends in use.
func (c *Config) Snapshot(inUse []mbox.Server) Snapshot {
	s := Snapshot{Policy: c.Policy, FullAt: c.FullAt, Rules: c.Rules, Servers: c.Servers, Weights: map[mbox.Server]int{}}
	for _, server := range inUse {
		s.Weights[server] = c.Weight(server)
		if !c.Accepts(server) {
			s.Drained = append(s.Drained, server)
		}
	}
	return s
}

// Config returns the settings of which s is a snapshot.
func (s Snapshot) Config() Config {
	return Config{Policy: s.Policy, FullAt: s.FullAt, Rules: s.Rules, Servers: s.Servers,
		Weight: func(server mbox.Server) int { return s.Weights[server] },
		Accept: func(server mbox.Server) bool { return !slices.Contains(s.Drained, server) }}
}
