package daemon

import (
	"slices"
	"testing"

	"murder/internal/config"
)

// A listener key without a registration would be accepted and never served, and the reverse would never start.
func TestEveryListenerHasAProtocol(t *testing.T) {
	var configured []string
	for _, l := range new(config.Config).Listeners() {
		configured = append(configured, l.Protocol())
	}
	registered := []string{"mupdate", "replication"} // openServices starts these two itself
	for _, p := range protocols {
		registered = append(registered, p.name)
	}
	if configured = slices.Compact(configured); !slices.Equal(configured, registered) {
		t.Errorf("config.Listeners has %q, but %q are registered", configured, registered)
	}
}
