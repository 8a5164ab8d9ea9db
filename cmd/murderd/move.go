package main

import (
	"murder/cluster/move"
	clusterservice "murder/cluster/service"
)

// moverNode is what moves need of this process, once the node is open.
func (d *daemon) moverNode(h *clusterservice.Host) move.Node {
	return move.Node{
		Write: d.node.Write, Dialer: d.adminDialer, Named: d.reconcilerNode(h).Named, TempDir: d.cfg.Node.DataDir,
		Settings: func() move.Settings {
			m := d.backendAdmin.cfg.Load().Move
			return move.Settings{Settle: m.Settle.Duration, Keep: m.Keep.Duration, RetryDelay: m.RetryDelay.Duration,
				Timeout: m.Timeout.Duration, Rate: uint64(m.Rate)}
		},
	}
}
