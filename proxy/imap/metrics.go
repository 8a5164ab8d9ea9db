package imap

import (
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// metrics are the server's counters. Labels are bounded: verbs come from the table, backends from
// the map.
type metrics struct {
	commands  *prometheus.CounterVec   // verb, outcome
	seconds   *prometheus.HistogramVec // verb
	logins    *prometheus.CounterVec   // outcome
	backends  *prometheus.CounterVec   // backend, outcome of opening a connection
	relayed   *prometheus.CounterVec   // backend, outcome of a command there
	sessions  prometheus.Gauge
	conns     *prometheus.GaugeVec // backend
	refused   prometheus.Counter
	tlsFailed prometheus.Counter
	panics    prometheus.Counter
	barriers  *prometheus.CounterVec // outcome
	warm      *prometheus.GaugeVec   // backend
	reused    *prometheus.CounterVec // backend
	cooled    *prometheus.CounterVec // reason
	resumes   *prometheus.CounterVec // outcome, reason

	// succeeded has each verb's series for OK, because looking up labels is a large part of the cost of a relayed command.
	succeeded map[*verb]func() verbSeries
}

type verbSeries struct {
	count   prometheus.Counter
	seconds prometheus.Observer
}

func newMetrics(reg prometheus.Registerer) *metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "murder", Subsystem: "imap", Name: name, Help: help}, labels)
	}
	single := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "murder", Subsystem: "imap", Name: name, Help: help})
	}
	m := &metrics{
		commands: counter("commands_total", "Commands by verb and outcome.", "verb", "outcome"),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "murder", Subsystem: "imap", Name: "command_seconds",
			Help: "Latency from reading a command to its tagged response.", Buckets: prometheus.ExponentialBuckets(0.0005, 4, 9)}, []string{"verb"}),
		logins:   counter("logins_total", "Logins by outcome.", "outcome"),
		backends: counter("backend_connections_total", "Connections to backends by outcome.", "backend", "outcome"),
		relayed:  counter("backend_commands_total", "Commands at backends by outcome.", "backend", "outcome"),
		sessions: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "murder", Subsystem: "imap", Name: "sessions", Help: "Client sessions."}),
		conns: prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: "murder", Subsystem: "imap", Name: "backend_connections",
			Help: "Open connections to backends."}, []string{"backend"}),
		refused:   single("refused_total", "Connections refused because there were too many."),
		tlsFailed: single("tls_failures_total", "Failed TLS handshakes with clients."),
		panics:    single("panics_total", "Sessions ended by an internal error (panic)."),
		barriers:  counter("barriers_total", "Read barriers by outcome.", "outcome"),
		warm: prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: "murder", Subsystem: "imap", Name: "warm_connections",
			Help: "Backend connections cached between a user's sessions (imap.warm_for)."}, []string{"backend"}),
		reused:  counter("warm_reused_total", "Sessions that reused a cached backend connection.", "backend"),
		cooled:  counter("warm_dropped_total", "Backend connections of ended sessions that were not reused, by reason (state, expired, old, full, groups, moved, lost, crowded, off, shutdown).", "reason"),
		resumes: counter("resumes_total", "Sessions that left or lost the backend of their selected mailbox, by outcome (resumed, closed) and reason.", "outcome", "reason"),
	}
	m.succeeded = make(map[*verb]func() verbSeries)
	for name, v := range verbs {
		m.succeeded[v] = sync.OnceValue(func() verbSeries { return m.series(name, "ok") })
	}
	if reg != nil {
		reg.MustRegister(m.commands, m.seconds, m.logins, m.backends, m.relayed, m.sessions, m.conns, m.refused, m.tlsFailed, m.panics, m.barriers,
			m.warm, m.reused, m.cooled, m.resumes)
	}
	return m
}

// command counts a command of the client. Names that are not in the table count as one.
func (m *metrics) command(c *command, status, code string) {
	name := c.name
	if c.verb == nil {
		name = "other"
	}
	var series verbSeries
	switch {
	case code != "" && imapwire.CodeName(code) == "UNAVAILABLE":
		series = m.series(name, "unavailable")
	case status == "OK" && c.verb != nil:
		series = m.succeeded[c.verb]()
	default:
		series = m.series(name, strings.ToLower(status))
	}
	series.count.Inc()
	series.seconds.Observe(time.Since(c.began).Seconds())
}

func (m *metrics) series(verb, outcome string) verbSeries {
	return verbSeries{m.commands.WithLabelValues(verb, outcome), m.seconds.WithLabelValues(verb)}
}

// count is metrics.atBackend for a relayed command; c.mu is held if it succeeded.
func (c *conn) count(st imapwire.Status) {
	if st != imapwire.OK {
		c.s.srv.metrics.atBackend(c.server, st)
		return
	}
	if c.succeeded == nil {
		c.succeeded = c.s.srv.metrics.relayed.WithLabelValues(string(c.server), "ok")
	}
	c.succeeded.Inc()
}

func (m *metrics) atBackend(server mbox.Server, st imapwire.Status) {
	m.relayed.WithLabelValues(string(server), strings.ToLower(st.String())).Inc()
}
