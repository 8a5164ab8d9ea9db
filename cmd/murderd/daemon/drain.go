package daemon

import (
	"context"
	"fmt"
	"time"

	"murder/internal/lifecycle"
	listening "murder/internal/listen"
)

// drainInterval is how often the daemon looks whether its node is draining.
const drainInterval = 100 * time.Millisecond

// closeServices stops listening, tells idle clients to go, and lets the others finish: what SIGTERM and
// "murderctl node drain" have in common. With hurry, new clients are waiting for the next process.
func (d *daemon) closeServices(hurry bool) {
	defer d.leaving.Store(false)
	last := d.ports.Close()
	if d.queuesClients() {
		time.Sleep(listening.Grace - time.Since(last))
	}
	sessions := lifecycle.Stage{Name: "sessions", Limit: d.cfg.Node.DrainTimeout.Duration}
	for _, s := range d.services.all() {
		sessions.Parts = append(sessions.Parts, func(ctx context.Context) error {
			if !hurry {
				return s.stop(ctx)
			}
			ctx, cancel := context.WithTimeout(ctx, d.lastLimit(s))
			defer cancel()
			return s.stop(ctx)
		})
	}
	lifecycle.Stop(context.Background(), d.log, sessions)
	d.services.clear()
	d.operations.clear()
	d.sessions.Clear()
	if d.scope != nil {
		d.scope.Close()
	}
}

// followDrain closes the services while the node is drained, and opens them again when it is taken back, until
// ctx ends.
func (d *daemon) followDrain(ctx context.Context) {
	tick := time.NewTicker(drainInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		switch drained := d.node.Drained(); {
		case drained && d.serving.Load():
			d.log.Info("draining: closing sessions", "limit", d.cfg.Node.DrainTimeout.Duration)
			d.tellReady("drained")
			time.Sleep(time.Until(d.warnBalancers()))
			d.withdrawAgentPorts()
			d.closeServices(false)
			d.log.Info("all clients have disconnected", "hint", "stop the node now, or murderctl node undrain")
		case !drained && !d.serving.Load():
			if err := d.openServices(); err != nil {
				d.fail(fmt.Errorf("back in service: %w", err))
				return
			}
			d.storeAgentPorts()
			d.serving.Store(true)
			d.tellReady("serving")
			d.log.Info("back in service", "services", d.services.names())
		}
	}
}
