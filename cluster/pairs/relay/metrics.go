package relay

import "github.com/prometheus/client_golang/prometheus"

// The results of a login.
const (
	resultOK          = "ok"
	resultDenied      = "denied"
	resultInactive    = "inactive"
	resultUnavailable = "unavailable"
	resultLimit       = "limit"
)

var cutReasons = map[error]string{errForbidden: "fenced", errNoLease: "no_leader", errSilent: "silent", errSlow: "timeout"}

type metrics struct {
	connections                      *prometheus.GaugeVec
	bytes, logins, cuts, comparisons *prometheus.CounterVec
}

func newMetrics() metrics {
	counter := func(name, help, label string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
	}
	return metrics{
		connections: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "murder_replication_connections",
			Help: "Connections that this coordinator relays from a backend to its replica."}, []string{"backend"}),
		bytes: counter("murder_replication_bytes_total", "Bytes relayed from a backend to its replica, including test files.", "backend"),
		logins: counter("murder_replication_logins_total", "Connections to the replication relay: ok, denied (credentials), inactive "+
			"(normal for a replica's own sync_client), unavailable (no replica or no leader in reach), or limit.", "result"),
		cuts: counter("murder_replication_cuts_total", "Connections that the relay has closed: fenced, no_leader, silent or timeout.", "reason"),
		comparisons: counter("murder_replication_comparisons_total", "Synchronous writes for which the relay has compared mailboxes on both "+
			"servers: IMAP writes, uploads, and deliveries that it has not seen pass, such as duplicates.", "backend"),
	}
}

func (m metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range []prometheus.Collector{m.connections, m.bytes, m.logins, m.cuts, m.comparisons} {
		c.Describe(ch)
	}
}

func (m metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range []prometheus.Collector{m.connections, m.bytes, m.logins, m.cuts, m.comparisons} {
		c.Collect(ch)
	}
}
