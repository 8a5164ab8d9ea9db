package move

import (
	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/service"
	"murder/fsm"
)

type metrics struct {
	host     *service.Host
	open     *prometheus.GaugeVec
	attempts *prometheus.CounterVec
	bytes    prometheus.Counter
	hold     prometheus.Histogram
}

func newMetrics(h *service.Host) metrics {
	return metrics{
		host: h,
		open: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "murder_moves",
			Help: "Open moves of the cluster by step: waiting, copying, holding, switching, checking, or failed (including suspect ones)."}, []string{"step"}),
		attempts: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "murder_move_attempts_total",
			Help: "Attempts at moves that this coordinator has ended: done, suspect, aborted, postponed or error."}, []string{"result"}),
		bytes: prometheus.NewCounter(prometheus.CounterOpts{Name: "murder_move_copied_bytes_total",
			Help: "Bytes that this coordinator has copied between backends."}),
		hold: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "murder_move_hold_seconds",
			Help: "How long a user had no access because of a move.", Buckets: []float64{0.25, 0.5, 1, 2, 5, 15, 30, 60, 300}}),
	}
}

func (m metrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.open, m.attempts, m.bytes, m.hold}
}

func (m metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.all() {
		c.Describe(ch)
	}
}

func (m metrics) Collect(ch chan<- prometheus.Metric) {
	v := m.host.State()
	steps := map[string]uint32{StepWaiting: 0, StepFailed: 0, fsm.MoveCopying: 0, fsm.MoveHolding: 0, fsm.MoveSwitching: 0, fsm.MoveChecking: 0}
	for j := range v.Jobs {
		if isPlan(j) {
			steps[StepWaiting] += j.Items[fsm.ItemWaiting]
			steps[StepFailed] += j.Items[fsm.ItemFailed]
		}
	}
	for it := range v.RunningJobItems {
		if _, known := steps[it.Step]; known && it.State == fsm.ItemRunning {
			steps[it.Step]++
		}
	}
	for step, n := range steps {
		m.open.WithLabelValues(step).Set(float64(n))
	}
	for _, c := range m.all() {
		c.Collect(ch)
	}
}
