package capacity

import "github.com/prometheus/client_golang/prometheus"

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("murder_backend_"+name, help+" On the leader.", append([]string{"backend"}, labels...), nil)
}

var (
	descSize       = newDesc("partition_size_bytes", "Size of the file system of a Cyrus directory, which is named by its option in imapd.conf.", "partition")
	descFree       = newDesc("partition_free_bytes", "Space that is free there.", "partition")
	descInodes     = newDesc("partition_inodes", "Inodes of that file system, if it has a limit and an agent reports it.", "partition")
	descFreeInodes = newDesc("partition_free_inodes", "Inodes that are free there.", "partition")
	descDaysLeft   = newDesc("partition_days_left", "Days until its space or inodes run out at the recent rate, at most 3650. Absent for the first three days.", "partition")
	descTooSmall   = newDesc("replica_too_small", "1 if this replica's partitions are smaller than what its backend uses, else 0.")
	descLimit      = newDesc("process_limit", "The maxchild of a Cyrus service, if it has one and an agent reports it.", "service")
	descNeeded     = newDesc("processes_needed", "Connections of all frontends to that service; for a replica, those to its backend.", "service")
)

type collector struct{ s *Service }

func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{descSize, descFree, descInodes, descFreeInodes, descDaysLeft, descTooSmall, descLimit, descNeeded} {
		ch <- desc
	}
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	site := c.s.current()
	for name, srv := range site {
		gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, append([]string{string(name)}, labels...)...)
		}

		for _, d := range srv.dirs {
			gauge(descSize, float64(total(d.Bytes)), d.Option)
			gauge(descFree, float64(d.Bytes.Free), d.Option)
			if total(d.Inodes) > 0 {
				gauge(descInodes, float64(total(d.Inodes)), d.Option)
				gauge(descFreeInodes, float64(d.Inodes.Free), d.Option)
			}
			if d.daysLeft != nil {
				gauge(descDaysLeft, *d.daysLeft, d.Option)
			}
		}
		for _, p := range site.processes(name) {
			gauge(descLimit, float64(p.Limit), p.Service)
			gauge(descNeeded, float64(p.Needed), p.Service)
		}
		if site.tooSmall(name) {
			gauge(descTooSmall, 1)
		} else if srv.primary != "" {
			gauge(descTooSmall, 0)
		}
	}
}
