package health

import (
	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/admin"
)

var verdictDesc = prometheus.NewDesc("murder_backend_service_verdict",
	"1 for this frontend's verdict on a service of a backend (up, slow, failing, down, misconfigured), and 0 for the others.",
	[]string{"backend", "service", "verdict"}, nil)

type collector struct{ m *Monitor }

func (c collector) Describe(ch chan<- *prometheus.Desc) { ch <- verdictDesc }

func (c collector) Collect(ch chan<- prometheus.Metric) {
	for _, b := range c.m.ownView() {
		for _, s := range b.Services {
			if s.Verdict == "" {
				continue
			}
			for _, verdict := range admin.Verdicts {
				value := 0.0
				if verdict == s.Verdict {
					value = 1
				}
				ch <- prometheus.MustNewConstMetric(verdictDesc, prometheus.GaugeValue, value, s.Server, s.Service, verdict)
			}
		}
	}
}
