package main

import (
	"slices"
	"time"

	"murder/cluster/backends"
	"murder/cluster/reconcile"
	clusterservice "murder/cluster/service"
	"murder/internal/mbox"
)

// reconcilerNode is what reconciliation needs of this process, once the node is open.
func (d *daemon) reconcilerNode(h *clusterservice.Host) reconcile.Node {
	current := func(names []mbox.Server) []mbox.Server { // a configuration may still have a backend's former name
		for i, name := range names {
			names[i] = h.State().CurrentName(name)
		}
		slices.Sort(names)
		return slices.Compact(names)
	}
	return reconcile.Node{
		Write: d.node.Write, Changes: d.node.Changes, Dialer: d.adminDialer, Migrating: d.cfg.Migration.Master != "",
		Every: func() time.Duration { return d.backendAdmin.cfg.Load().Reconcile.Every.Duration },
		Named: func() []mbox.Server { return current(d.namedBackends(h)) },
		Known: func() []mbox.Server {
			return slices.DeleteFunc(current(append(d.namedBackends(h), d.node.Backends().Names(backends.InUse)...)), h.State().Standby)
		},
	}
}
