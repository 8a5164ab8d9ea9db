package pairstatus

import (
	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/fsm"
)

func gauge(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help+" On the leader.", []string{"backend"}, nil)
}

var (
	descSeconds   = gauge("murder_backend_replica_lag_seconds", "Upper bound of the time by which a backend's replica is behind, measured with markers.")
	descMessages  = gauge("murder_backend_replica_lag_messages", "Messages that a backend's replica is known to lack.")
	descUp        = gauge("murder_backend_replica_up", "1 if a backend's replica could be read in the last comparison, else 0.")
	descStopped   = gauge("murder_backend_replication_stopped", "1 if a backend's replication makes no progress although both servers respond, else 0.")
	descLost      = gauge("murder_backend_redundancy_lost", "1 if a backend has no working replica although it is meant to have one, else 0.")
	descProtected = gauge("murder_backend_protected", "1 if a backend's acknowledged mail is on its replica too, else 0. Only with synchronous replication.")
	descDeferring = gauge("murder_backend_sync_deferring", "1 if a backend's mail is deferred because it requires a working replica, else 0.")
	descFenced    = gauge("murder_backend_fenced", "1 from a backend's failover until a return has reached it, else 0.")
)

type collector struct{ *Service }

func (collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descSeconds, descMessages, descUp, descStopped, descLost, descProtected, descDeferring, descFenced} {
		ch <- d
	}
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	if !c.cfg.Pairs.Leads() {
		return
	}
	one := map[bool]int{true: 1}
	for _, st := range c.Local() {
		set := func(d *prometheus.Desc, value int) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), st.Backend)
		}
		if set(descFenced, one[st.State == StateFenced || st.Job != nil && st.Job.Step == pairjob.StepWaiting && !st.Job.Finished]); st.Lag != nil {
			set(descUp, one[st.Lag.ReplicaError == ""])
			set(descStopped, one[st.Lag.Stopped != ""])
		}
		if st.Sync != fsm.SyncOff {
			set(descProtected, one[st.Protected])
			set(descDeferring, one[st.Deferring])
		}
		if st.Redundancy != "" {
			set(descLost, one[st.Redundancy == replication.RedundancyLost])
		}
		if st.Lag != nil && !st.Lag.Measured.IsZero() {
			set(descSeconds, st.Lag.Seconds)
			set(descMessages, st.Lag.Messages)
		}
	}
}
