package cluster

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	libmetrics "github.com/hashicorp/go-metrics"
	gmprom "github.com/hashicorp/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/service"
	"murder/internal/mbox"
)

// metrics are this package's own. Without a registerer they are kept all the same and shown nowhere.
type metrics struct {
	reg    prometheus.Registerer
	others []prometheus.Collector // the node's gauges and the metrics of its services

	writes, barriers *prometheus.HistogramVec
	batchSize        prometheus.Histogram
	batchTime        prometheus.Histogram
	told             prometheus.Counter
	retries          prometheus.Counter
	unconfirmed      prometheus.Counter
	leaderChanges    prometheus.Counter
	leaderless       prometheus.Histogram
	transfers        *prometheus.HistogramVec
	repeats          prometheus.Counter
	standIns         prometheus.Counter
	verdicts         *prometheus.CounterVec
	snapshots        prometheus.Histogram
	restored         prometheus.Gauge
	stores           *prometheus.HistogramVec
}

var latencies = []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}

func newMetrics(reg prometheus.Registerer, log *slog.Logger, gauges prometheus.Collector, services []service.Service) *metrics {
	m := &metrics{
		reg: reg, others: []prometheus.Collector{gauges},
		writes: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "murder_write_seconds", Help: "Latency of this node's writes until its own map shows them, by outcome (ok, unknown, unavailable) and leader at the start (self, other).", Buckets: latencies,
		}, []string{"outcome", "leader"}),
		barriers: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "murder_barrier_seconds", Help: "Latency of this node's linearizable reads.", Buckets: latencies,
		}, []string{"outcome"}),
		batchSize: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "murder_batch_commands", Help: "Commands in one log entry, on the leader.", Buckets: prometheus.ExponentialBuckets(1, 2, 10),
		}),
		batchTime: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "murder_batch_seconds", Help: "On the leader: time from building a log entry to its result.", Buckets: latencies,
		}),
		told:          prometheus.NewCounter(prometheus.CounterOpts{Name: "murder_commits_told_total", Help: "Commit notifications sent to a node because it was waiting or no entries followed."}),
		retries:       prometheus.NewCounter(prometheus.CounterOpts{Name: "murder_write_retries_total", Help: "Writes retried with the same sequence number."}),
		unconfirmed:   prometheus.NewCounter(prometheus.CounterOpts{Name: "murder_read_rounds_unconfirmed_total", Help: "Rounds of linearizable reads that no majority confirmed in time; the reads went through the log instead."}),
		leaderChanges: prometheus.NewCounter(prometheus.CounterOpts{Name: "murder_leader_changes_total", Help: "Leader changes that this node has seen."}),
		leaderless: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "murder_leaderless_seconds", Help: "Duration of periods without a leader: elections and leadership transfers.", Buckets: latencies,
		}),
		transfers: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "murder_transfer_seconds", Help: "Duration of leadership transfers from this node, by outcome (ok, failed).", Buckets: latencies,
		}, []string{"outcome"}),
		repeats:  prometheus.NewCounter(prometheus.CounterOpts{Name: "murder_write_repeats_total", Help: "Retried writes that had already been applied, and got their cached result."}),
		standIns: prometheus.NewCounter(prometheus.CounterOpts{Name: "murder_stand_ins_total", Help: "Elections that this voter started because the leader's process had exited."}),
		verdicts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "murder_write_verdicts_total", Help: "This node's writes by result: done, or the reason for refusal.",
		}, []string{"verdict"}),
		snapshots: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "murder_snapshot_seconds", Help: "Time to write a snapshot.", Buckets: prometheus.ExponentialBuckets(.01, 4, 8),
		}),
		restored: prometheus.NewGauge(prometheus.GaugeOpts{Name: "murder_restore_last_seconds", Help: "Time taken to load the last snapshot from the leader; 0 if there was none since startup."}),
		stores: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "murder_store_seconds", Help: "Latency of calls to the log store. Writes include fsync.", Buckets: latencies,
		}, []string{"call"}),
	}
	for _, s := range services {
		if s.Metrics != nil {
			m.others = append(m.others, s.Metrics)
		}
	}
	if m.reg != nil {
		for _, c := range m.collectors() {
			if err := m.reg.Register(c); err != nil {
				log.Warn("cannot register a metric", "err", err)
			}
		}
		startLibraryMetrics(m.reg, log)
	}
	return m
}

func (m *metrics) collectors() []prometheus.Collector {
	return append([]prometheus.Collector{m.writes, m.barriers, m.batchSize, m.batchTime, m.told, m.retries, m.unconfirmed, m.leaderChanges, m.leaderless, m.transfers,
		m.repeats, m.standIns, m.verdicts, m.snapshots, m.restored, m.stores}, m.others...)
}

func (m *metrics) close() {
	if m.reg == nil {
		return
	}
	for _, c := range m.collectors() {
		m.reg.Unregister(c)
	}
}

func (m *metrics) write(begun time.Time, leads bool, err error) {
	leader := "other"
	if leads {
		leader = "self"
	}
	m.writes.WithLabelValues(outcomeLabel(err), leader).Observe(time.Since(begun).Seconds())
}

func (m *metrics) decided(verdicts []mbox.Verdict) {
	for _, v := range verdicts {
		m.verdicts.WithLabelValues(v.Outcome.String()).Inc()
	}
}

func (m *metrics) store(call string, dur time.Duration) {
	m.stores.WithLabelValues(call).Observe(dur.Seconds())
}

func (m *metrics) barrier(begun time.Time, err error) {
	m.barriers.WithLabelValues(outcomeLabel(err)).Observe(time.Since(begun).Seconds())
}

func (m *metrics) transfer(begun time.Time, err error) {
	outcome := "ok"
	if err != nil {
		outcome = "failed"
	}
	m.transfers.WithLabelValues(outcome).Observe(time.Since(begun).Seconds())
}

func outcomeLabel(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, mbox.ErrUnknownOutcome):
		return "unknown"
	}
	return "unavailable"
}

func (m *metrics) batch(commands int, dur time.Duration) {
	m.batchSize.Observe(float64(commands))
	m.batchTime.Observe(dur.Seconds())
}

// The raft library reports into one sink for the whole process. Every registry that asks gets all of it.
var library struct {
	sync.Mutex
	sinks libmetrics.FanoutSink
}

func startLibraryMetrics(reg prometheus.Registerer, log *slog.Logger) {
	sink, err := gmprom.NewPrometheusSinkFrom(gmprom.PrometheusOpts{Registerer: reg, Expiration: 10 * time.Minute, Name: "raft"})
	if err != nil {
		log.Warn("cannot register the Raft library's metrics", "err", err)
		return
	}
	library.Lock()
	defer library.Unlock()
	library.sinks = append(library.sinks[:len(library.sinks):len(library.sinks)], sink)
	conf := libmetrics.DefaultConfig("")
	conf.EnableHostname, conf.EnableRuntimeMetrics, conf.EnableServiceLabel = false, false, false
	if _, err := libmetrics.NewGlobal(conf, library.sinks); err != nil {
		log.Warn("cannot start the Raft library's metrics", "err", err)
	}
}
