package syncrep

import (
	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/mbox"
)

// The results of a write.
const (
	resultReplicated  = "replicated"
	resultUnprotected = "unprotected"
	resultUnconfirmed = "unconfirmed"
	resultRefused     = "refused"
)

type metrics struct {
	writes     *prometheus.CounterVec
	changes    *prometheus.CounterVec
	suspended  *prometheus.Desc
	notWaiting func() map[mbox.Server]bool
	wait       prometheus.Histogram
}

func newMetrics(notWaiting func() map[mbox.Server]bool) metrics {
	return metrics{
		notWaiting: notWaiting,
		writes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "murder_sync_writes_total",
			Help: "Deliveries, IMAP writes and uploads with synchronous replication: replicated, unprotected (acknowledged without the replica), " +
				"unconfirmed (stored, but not acknowledged) or refused (not stored)."}, []string{"backend", "result"}),
		changes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "murder_sync_changes_total",
			Help: "Waits for a synchronous replica after other changes, such as of flags or folders: replicated, unprotected or unconfirmed."},
			[]string{"backend", "result"}),
		suspended: prometheus.NewDesc("murder_sync_suspended",
			"1 from when a frontend stops waiting for a backend's replica, which has failed, until replication works again, else 0.", []string{"backend"}, nil),
		wait: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "murder_sync_wait_seconds",
			Help: "Time for which a replicated write has waited for the replica.", Buckets: prometheus.DefBuckets}),
	}
}

func (m metrics) Describe(ch chan<- *prometheus.Desc) {
	m.writes.Describe(ch)
	m.changes.Describe(ch)
	ch <- m.suspended
	m.wait.Describe(ch)
}

func (m metrics) Collect(ch chan<- prometheus.Metric) {
	m.writes.Collect(ch)
	m.changes.Collect(ch)
	one := map[bool]float64{true: 1}
	for backend, suspended := range m.notWaiting() {
		ch <- prometheus.MustNewConstMetric(m.suspended, prometheus.GaugeValue, one[suspended], string(backend))
	}
	m.wait.Collect(ch)
}
