package reconcile

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/service"
	"murder/internal/mbox"
)

type metrics struct {
	rounds, repairs   *prometheus.CounterVec
	success, duration *prometheus.GaugeVec
	incomplete        prometheus.GaugeFunc
}

func newMetrics(h *service.Host) metrics {
	return metrics{
		rounds: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "murder_reconcile_rounds_total",
			Help: "Comparisons of the map with a backend, counted by the leader: ok or failed."}, []string{"backend", "result"}),
		repairs: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "murder_reconcile_repairs_total",
			Help: "Records that reconciliation has repaired, counted by the leader: added, updated, relocated, removed or found."}, []string{"backend", "action"}),
		success: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "murder_reconcile_last_success_timestamp_seconds",
			Help: "When a backend was last compared with the map. On the leader."}, []string{"backend"}),
		duration: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "murder_reconcile_duration_seconds",
			Help: "How long it took to read a backend's mailboxes in its last round. On the leader."}, []string{"backend"}),
		incomplete: prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "murder_map_incomplete",
			Help: "1 while mail for unknown users is deferred, because a backend has not been compared with a new or restored map."},
			func() float64 {
				if h.State().Incomplete() {
					return 1
				}
				return 0
			}),
	}
}

func (m metrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.rounds, m.repairs, m.success, m.duration, m.incomplete}
}

func (m metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.all() {
		c.Describe(ch)
	}
}

func (m metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.all() {
		c.Collect(ch)
	}
}

func (m metrics) round(r *Report, now time.Time) {
	m.repaired(r)
	server := string(r.Server)
	if r.Error != "" {
		m.rounds.WithLabelValues(server, "failed").Inc()
		return
	}
	m.success.WithLabelValues(server).Set(float64(now.Unix()))
	m.duration.WithLabelValues(server).Set(r.Seconds)
	m.rounds.WithLabelValues(server, "ok").Inc()
}

func (m metrics) repaired(r *Report) {
	for action, count := range r.repairs() {
		m.repairs.WithLabelValues(string(r.Server), action).Add(float64(count))
	}
}

// forget drops the gauges of a backend, or of all if server is empty.
func (m metrics) forget(server mbox.Server) {
	for _, gauge := range []*prometheus.GaugeVec{m.success, m.duration} {
		if server == "" {
			gauge.Reset()
		}
		gauge.DeleteLabelValues(string(server))
	}
}
