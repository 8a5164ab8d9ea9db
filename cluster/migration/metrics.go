package migration

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/admin"
)

var (
	descPhase   = desc("migration_phase", "On the leader: 1 for the phase of a migration from a Cyrus Murder (follow, lead, final).", "phase")
	descLate    = desc("migration_late_seconds", "On the leader: replication lag behind the old master.")
	descOwed    = desc("migration_owed", "On the leader: changed names not yet sent to the old master.")
	descOwedAge = desc("migration_owed_seconds", "On the leader: age of the oldest change not yet sent to the old master.")
	descWrites  = desc("migration_writes", "Writes per backend since this node became leader: through this cluster, direct to the old master, or refused (or would be) by this cluster.", "backend", "way")
	descFollows = desc("migration_frontend_follows", "On the leader, for each Cyrus frontend of migration.frontends: 1 if it follows this cluster, 0 if it does not.", "frontend")
	descDumps   = desc("migration_reconnects", "Interrupted streams from the old master since this node became leader.")
)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("murder_"+name, help, labels, nil)
}

// collector reports the progress of a migration, on the leader only.
type collector struct{ gate func() *Gate }

func (collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descPhase, descLate, descOwed, descOwedAge, descWrites, descDumps, descFollows} {
		ch <- d
	}
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	g := c.gate()
	if g == nil {
		return
	}
	st := g.Status()
	if st.Phase == admin.PhaseNone {
		return
	}
	gauge(descPhase, 1, st.Phase)
	gauge(descOwed, float64(st.Owed))
	gauge(descDumps, float64(st.Reconnects))
	gauge(descLate, st.Late.Seconds())
	age := 0.0
	if st.Owed > 0 {
		age = time.Since(st.OwedSince).Seconds()
	}
	gauge(descOwedAge, age)
	for _, f := range st.Frontends {
		follows := 0.0
		if f.Follows {
			follows = 1
		}
		gauge(descFollows, follows, f.Name)
	}
	for _, b := range st.Backends {
		gauge(descWrites, float64(b.Through.Count), b.Server, "through")
		gauge(descWrites, float64(b.Direct.Count), b.Server, "direct")
		gauge(descWrites, float64(b.Refused.Count), b.Server, "refused")
	}
}
