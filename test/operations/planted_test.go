//go:build sim

package operations

import (
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/seed"
)

// plantedFaults bring back faults of earlier releases, by disabling the functions that prevent them.
var plantedFaults = map[string][]string{
	"early-acknowledgement":      waitsForReplica,
	"unlogged-mail-is-confirmed": {"cluster/backends/relay/verify.go:verify"},
	"restored-backend-is-copied": {"cluster/backends/relay/counter.go:checkCounter"},
	"earlier-owner-on-replica":   {"cluster/backends/failover/align.go:align"},
	"replica-keeps-its-state":    {"internal/cyrussync/takeover.go:Prepare"},
	"move-outruns-replica":       {"cluster/backends/move/replicas.go:awaitReplica"},
	"move-from-restored-backend": {"cluster/backends/move/restored.go:checkSourceIsCurrent"},
	"move-to-former-replica":     {"cluster/backends/move/replicas.go:checkPair", "cluster/backends/move/replicas.go:checkLinks"},
	"replica-deletes-records":    {"fsm/departure.go:mayBeReplicasDelete"},
	"leftover-enters-the-map":    {"fsm/departure.go:departed"},
}

// TestFindsPlantedFaults measures how soon new seeds find each planted fault. It gives up after MURDER_SOAK, or ten minutes.
func TestFindsPlantedFaults(t *testing.T) {
	harness.Long(t)
	for _, name := range slices.Sorted(maps.Keys(plantedFaults)) {
		t.Run(name, func(t *testing.T) {
			program := filepath.Join(t.TempDir(), "planted.test")
			buildWithout(t, plantedFaults[name], []string{"test", "-c"},
				"-vet=off", "-tags", "hashicorpmetrics sim", "-ldflags=-checklinkname=0", "-o", program, ".")

			began := time.Now()
			played, found := search(program, seed.Take(t), began.Add(duration(t, "MURDER_SOAK", 10*time.Minute)))
			if found == nil {
				t.Fatalf("not found in %d seeds", played)
			}
			t.Logf("found in %v, after %d seeds: %.200s", time.Since(began).Round(time.Second), played, found)
		})
	}
}

// search returns the first failure of a program that this one does not have.
func search(program string, first uint64, end time.Time) (played uint64, _ *failure) {
	var count atomic.Uint64
	var found atomic.Pointer[failure]
	var running sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		running.Go(func() {
			for found.Load() == nil && time.Now().Before(end) {
				sc := generateForSimulation(first + count.Add(1))
				if o := simulateWith(program, sc); o.failure != nil && simulate(sc).failure == nil {
					found.CompareAndSwap(nil, o.failure)
				}
			}
		})
	}
	running.Wait()
	return count.Load(), found.Load()
}
