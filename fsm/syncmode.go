package fsm

import "murder/internal/mbox"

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
