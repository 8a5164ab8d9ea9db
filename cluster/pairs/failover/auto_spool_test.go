package failover

import (
	"testing"
	"time"

	"murder/cluster/pairs/supervisor"
	"murder/cluster/service"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

// A fault of shared storage can also cause an election. If the same node wins, it still counts the backend's whole outage.
func TestReplicasSpoolFaultOutlastsATerm(t *testing.T) {
	failed := time.Unix(1000, 0)
	now := failed
	s := &Service{host: &service.Host{Now: func() time.Time { return now }}}
	newWorker := func(replica mbox.Server) *autopilot {
		return &autopilot{Service: s, Assignment: &supervisor.Assignment{Roles: supervisor.Roles{Replica: replica}}}
	}
	newWorker("be2").lastClosed(backendcheck.Spool{{State: backendcheck.PartitionLost}})

	now = now.Add(time.Second)
	works := backendcheck.Spool{{State: backendcheck.PartitionWorks}}
	if got := newWorker("be2").lastClosed(works); !got.Equal(failed) {
		t.Errorf("in the next term: got %v, want %v", got, failed)
	}
	if got := newWorker("be4").lastClosed(works); !got.IsZero() {
		t.Errorf("another replica: got %v", got)
	}
}
