package daemon

import (
	"murder/cluster"
	"murder/fsm"
	"murder/internal/brake"
	"murder/internal/locate"
	"murder/internal/mbox"
	"murder/mupdate"
	"murder/proxy/imap"
)

// These packages find the map's methods by type assertion. Without this list, renaming a method would compile, and
// silently disable a hold, a fence or another guard.
var (
	_ brake.FullView        = (*fsm.View)(nil)
	_ imap.SurveyView       = (*fsm.View)(nil)
	_ locate.FullView       = (*fsm.View)(nil)
	_ mbox.RenamedView      = (*fsm.View)(nil)
	_ mupdate.ConflictView  = (*fsm.View)(nil)
	_ mupdate.CopyView      = (*fsm.View)(nil)
	_ mupdate.DeletedView   = (*fsm.View)(nil)
	_ mupdate.DeletionView  = (*fsm.View)(nil)
	_ mupdate.LeftoverView  = (*fsm.View)(nil)
	_ mupdate.LocatedView   = (*fsm.View)(nil)
	_ mupdate.TombstoneView = (*fsm.View)(nil)
	_ mupdate.TransferView  = (*fsm.View)(nil)
)

// clientDirectory is the map as the protocols for users and MTAs see it.
type clientDirectory struct {
	*cluster.Node
	locate.Expediter
}

func (d *daemon) clientDirectory() clientDirectory { return clientDirectory{d.node, &d.failover} }
