package http

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	sessions  prometheus.Gauge
	logins    *prometheus.CounterVec
	responses *prometheus.CounterVec
	refused   prometheus.Counter
	tlsFailed prometheus.Counter
}

func newMetrics(r prometheus.Registerer) metrics {
	opts := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Namespace: "murder", Subsystem: "http", Name: name, Help: help}
	}
	m := metrics{
		sessions:  prometheus.NewGauge(prometheus.GaugeOpts(opts("sessions", "Client connections for CalDAV, CardDAV and JMAP."))),
		logins:    prometheus.NewCounterVec(opts("logins_total", "Credential checks by outcome (ok, refused, unavailable)."), []string{"outcome"}),
		responses: prometheus.NewCounterVec(opts("responses_total", "Responses by origin (frontend, backend) and status code."), []string{"origin", "code"}),
		refused:   prometheus.NewCounter(opts("refused_total", "Connections refused because there were too many.")),
		tlsFailed: prometheus.NewCounter(opts("tls_failures_total", "Failed TLS handshakes with clients.")),
	}
	if r != nil {
		r.MustRegister(m.sessions, m.logins, m.responses, m.refused, m.tlsFailed)
	}
	return m
}
