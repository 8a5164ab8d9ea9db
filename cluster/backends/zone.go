package backends

import (
	"strings"

	"murder/cluster/peer/identity"
	"murder/fsm"
)

// changeZone sets or clears a backend's zone, unless typed is nil.
func changeZone(v *fsm.View, b *fsm.Backend, typed *string) error {
	if typed == nil {
		return nil
	}

	zone := strings.ToLower(strings.TrimSpace(*typed))
	if zone != "" && !identity.ValidID(zone) {
		return invalid("%.80q is not a zone name: want 1 to 63 letters, digits, dots, hyphens and underscores, starting with a letter or digit", *typed)
	}

	b.Zone = zone
	return nil
}
