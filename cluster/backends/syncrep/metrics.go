package syncrep

import "github.com/prometheus/client_golang/prometheus"

// The results of a write.
const (
	resultReplicated  = "replicated"
	resultUnprotected = "unprotected"
	resultUnconfirmed = "unconfirmed"
	resultRefused     = "refused"
)

type metrics struct {
	writes    *prometheus.CounterVec
	suspended *prometheus.GaugeVec
	wait      prometheus.Histogram
}

func newMetrics() metrics {
	return metrics{
		writes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "murder_sync_writes_total",
			Help: "Deliveries and IMAP writes with synchronous replication: replicated, unprotected (acknowledged without the replica), " +
				"unconfirmed (stored, but not acknowledged) or refused (not stored)."}, []string{"backend", "result"}),
		suspended: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "murder_sync_suspended",
			Help: "1 from when a frontend's wait for a backend's replica fails until replication works again, else 0."}, []string{"backend"}),
		wait: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "murder_sync_wait_seconds",
			Help: "Time for which a replicated write has waited for the replica.", Buckets: prometheus.DefBuckets}),
	}
}

func (m metrics) Describe(ch chan<- *prometheus.Desc) {
	m.writes.Describe(ch)
	m.suspended.Describe(ch)
	m.wait.Describe(ch)
}

func (m metrics) Collect(ch chan<- prometheus.Metric) {
	m.writes.Collect(ch)
	m.suspended.Collect(ch)
	m.wait.Collect(ch)
}
