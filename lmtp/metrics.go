package lmtp

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/obs"
)

type metrics struct {
	sessions   prometheus.Gauge
	held       prometheus.Gauge
	refused    prometheus.Counter
	recipients *prometheus.CounterVec
	deliveries *prometheus.HistogramVec
	uncertain  prometheus.Counter
	searches   *prometheus.CounterVec
	alerts     *prometheus.CounterVec
	spool      *prometheus.GaugeVec
}

func newMetrics(r prometheus.Registerer) *metrics {
	return &metrics{
		sessions: obs.Register(r, prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "murder_lmtp_sessions", Help: "Connected LMTP clients.",
		})),
		held: obs.Register(r, prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "murder_lmtp_held", Help: "Deliveries that wait for an automatic failover.",
		})),
		refused: obs.Register(r, prometheus.NewCounter(prometheus.CounterOpts{
			Name: "murder_lmtp_refused_total", Help: "LMTP connections refused because there were too many.",
		})),
		recipients: obs.Register(r, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "murder_lmtp_recipients_total",
			Help: "Recipients by stage (rcpt, data) and result (ok, deferred, refused). At rcpt only those not accepted are counted.",
		}, []string{"stage", "result"})),
		deliveries: obs.Register(r, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "murder_lmtp_delivery_seconds",
			Help:    "Time from the client's final dot to a backend's last reply, including any wait for its replica.",
			Buckets: []float64{.001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10, 30, 60, 120, 300, 600},
		}, []string{"backend"})),
		uncertain: obs.Register(r, prometheus.NewCounter(prometheus.CounterOpts{
			Name: "murder_lmtp_uncertain_total",
			Help: "Recipients whose backend was lost after the final dot, or whose replica did not confirm the message: the MTA will send the message again.",
		})),
		searches: obs.Register(r, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "murder_lmtp_duplicate_searches_total",
			Help: "Searches for an earlier copy of a message, by result (found, absent, failed, late, skipped).",
		}, []string{"result"})),
		alerts: obs.Register(r, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "murder_lmtp_alerts_total",
			Help: "Delivery problems that need an operator, by kind (loop, not_at_backend, identity, panic).",
		}, []string{"kind"})),
		spool: obs.Register(r, prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "murder_lmtp_spool_bytes", Help: "Bytes of messages in transit, by place (memory, file).",
		}, []string{"place"})),
	}
}

type barrierMetrics struct {
	total   *prometheus.CounterVec
	seconds prometheus.Histogram
}

func newBarrierMetrics(r prometheus.Registerer) barrierMetrics {
	return barrierMetrics{
		total: obs.Register(r, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "murder_lmtp_barriers_total",
			Help: "Read barriers for delivery and MTA lookups, by result (ok, failed).",
		}, []string{"result"})),
		seconds: obs.Register(r, prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "murder_lmtp_barrier_seconds",
			Help:    "Time that read barriers took.",
			Buckets: []float64{.001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2},
		})),
	}
}

func (m barrierMetrics) observe(took time.Duration, err error) {
	result := "ok"
	if err != nil {
		result = "failed"
	}
	m.total.WithLabelValues(result).Inc()
	m.seconds.Observe(took.Seconds())
}
