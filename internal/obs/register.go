package obs

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// Register adds c to r and returns it, or returns the collector that was added in its place before. r may be nil.
func Register[C prometheus.Collector](r prometheus.Registerer, c C) C {
	if r == nil {
		return c
	}

	err := r.Register(c)
	if already, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); ok {
		if existing, ok := already.ExistingCollector.(C); ok {
			return existing
		}
	}
	return c
}
