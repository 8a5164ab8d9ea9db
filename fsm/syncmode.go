package fsm

import (
	"slices"

	"murder/internal/mbox"
)

// SyncMode says whether frontends wait for a backend's replica before they acknowledge mail. The values are stored.
type SyncMode string

// The modes of synchronous replication.
const (
	SyncOff     SyncMode = ""
	SyncPrefer  SyncMode = "prefer"  // wait while the replica works
	SyncRequire SyncMode = "require" // defer mail while it does not
)

// SyncMode returns the mode of a server's pair. A replica has its backend's, because it serves users during a failover.
func (v *View) SyncMode(server mbox.Server) SyncMode {
	if b, ok := v.backends.Get(v.Active(server)); ok {
		return b.Sync
	}
	return SyncOff
}

// PairPolicy says which defaults apply to a backend's pair. Like the mode, it follows the users, and outlasts a replica.
type PairPolicy struct {
	SyncChosen      bool // an operator has set the mode
	DefaultFailover bool // the pair was new, and no operator has set its automatic failover
}

// SyncPending reports whether an active backend has SyncOff only until the leader sets SyncPrefer, which needs Version8.
func (v *View) SyncPending(backend mbox.Server) bool {
	b, _ := v.Backend(backend)
	if b.Sync != SyncOff || b.Policy.SyncChosen || v.Pair(backend).State != PairActive {
		return false
	}
	return v.clusterVersion >= Version8 || !slices.Contains(notedSyncOff(v.settings, v.CurrentName, v.backends.Get), backend)
}
