package main

import (
	"murder/cluster/backends"
	"murder/cluster/drain"
	"murder/internal/placement"
)

// drainConfig is what plans for whole backends need of this process.
func (d *daemon) drainConfig() drain.Config {
	return drain.Config{
		Mover:    &d.mover,
		Registry: func() *backends.Registry { return d.node.Backends() },
		Placement: func() *placement.Config {
			if !d.serving.Load() || !d.cfg.Serves() {
				return nil
			}
			return new(d.placement())
		},
	}
}
