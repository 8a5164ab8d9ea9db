package config

import "time"

// Reconcile is the schedule on which coordinators compare the map with the backends.
type Reconcile struct {
	Every Duration `toml:"every" doc:"Time between two rounds at a backend. 0: no automatic rounds of any kind, only those of murderctl backend check."`
}

func (c *Config) validateReconcile(k *checker) {
	if every := c.Reconcile.Every; every.Duration > 0 && every.Duration < time.Second {
		k.add("reconcile.every", "", "%v is too short: want 1s or more, or 0", every)
	}
}
