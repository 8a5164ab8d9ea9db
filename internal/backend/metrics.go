package backend

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/mbox"
	"murder/internal/obs"
)

type metrics struct {
	dials   *prometheus.CounterVec
	logins  *prometheus.CounterVec
	conns   *prometheus.GaugeVec
	waiting *prometheus.GaugeVec
	seconds *prometheus.HistogramVec
}

// newMetrics registers with r unless it is nil. A second set on the same registry shares the first's.
func newMetrics(r prometheus.Registerer) metrics {
	both := []string{"backend", "service"}
	return metrics{
		dials: obs.Register(r, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "murder_backend_dials_total",
			Help: "Attempts to connect to backends, by result (ok, unreachable, tls, busy, breaker, loop).",
		}, []string{"backend", "service", "result"})),
		logins: obs.Register(r, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "murder_backend_login_failures_total",
			Help: "Logins of this node that a backend refused.",
		}, both)),
		conns: obs.Register(r, prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "murder_backend_connections",
			Help: "Open connections to backends.",
		}, both)),
		waiting: obs.Register(r, prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "murder_backend_waiting",
			Help: "Connection attempts that are queued because the backend is slow to send its greeting.",
		}, both)),
		seconds: obs.Register(r, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "murder_backend_dial_seconds",
			Help:    "Time to connect to a backend, including implicit TLS.",
			Buckets: []float64{.0005, .001, .002, .005, .01, .02, .05, .1, .25, .5, 1, 2, 5},
		}, []string{"service"})),
	}
}

func (m metrics) forget(name mbox.Server) {
	for _, vec := range []*prometheus.MetricVec{m.dials.MetricVec, m.logins.MetricVec, m.conns.MetricVec, m.waiting.MetricVec} {
		vec.DeletePartialMatch(prometheus.Labels{"backend": string(name)})
	}
}

// reached is a gauge that asks a Set when it is read.
type reached struct{ set atomic.Pointer[Set] }

var reachedDesc = prometheus.NewDesc("murder_backend_up",
	"Whether this node reaches a backend: 0 if one of its services is down, it refuses the node's login, or it responds but cannot be used.",
	[]string{"backend"}, nil)

func (r *reached) Describe(c chan<- *prometheus.Desc) { c <- reachedDesc }

func (r *reached) Collect(c chan<- prometheus.Metric) {
	set := r.set.Load()
	if set == nil {
		return // it is only just being made
	}
	up := make(map[mbox.Server]float64)
	for _, s := range set.States() {
		if _, known := up[s.Server]; !known {
			up[s.Server] = 1
		}
		if !s.Usable() {
			up[s.Server] = 0
		}
	}
	for server, value := range up {
		if set.Settings(server).Fenced { // it has an alert of its own
			continue
		}
		c <- prometheus.MustNewConstMetric(reachedDesc, prometheus.GaugeValue, value, string(server))
	}
}
