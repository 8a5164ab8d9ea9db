package backends

import (
	"fmt"
	"net/http"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/fsm"
)

// changeZone sets or clears a backend's zone, unless typed is nil.
func changeZone(v *fsm.View, b *fsm.Backend, typed *string) error {
	if typed == nil {
		return nil
	}

	zone := strings.ToLower(strings.TrimSpace(*typed))
	switch {
	case zone == "":
	case !identity.ValidID(zone):
		return invalid("%.80q is not a zone name: want 1 to 63 letters, digits, dots, hyphens and underscores, starting with a letter or digit", *typed)
	case v.ClusterVersion() < fsm.Version6:
		return &admin.Error{Code: http.StatusConflict,
			Message: fmt.Sprintf("a backend's zone needs cluster version %d, and the cluster is at version %d", fsm.Version6, v.ClusterVersion()),
			Hint:    "upgrade every node, then run murderctl cluster finalize"}
	}

	b.Zone = zone
	return nil
}
