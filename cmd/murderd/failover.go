package main

import (
	"time"

	"murder/cluster/failover"
	clusterservice "murder/cluster/service"
	"murder/internal/mbox"
)

// failoverNode is what failovers need of this process, once the node is open.
func (d *daemon) failoverNode(h *clusterservice.Host) failover.Node {
	return failover.Node{
		Jobs: d.jobs, Write: d.node.Write, Dialer: d.adminDialer, Named: d.reconcilerNode(h).Named,
		FenceExec: func() []string { return d.backendAdmin.cfg.Load().Failover.FenceExec },
		Active: func(since time.Time) (users []mbox.UserID) {
			for _, user := range d.userStatus.Recent.Active(since) {
				users = append(users, mbox.UserID(user))
			}
			return users
		},
	}
}
