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
	"unlogged-mail-is-confirmed": {"cluster/pairs/relay/verify.go:verify"},
	"restored-backend-is-used":   {"cluster/pairs/relay/counter.go:checkCounter", "cluster/pairs/restored/guard.go:compare"},
	"earlier-owner-on-replica":   {"cluster/pairs/failover/align.go:align"},
	"replica-keeps-its-state":    {"internal/cyrussync/takeover.go:Prepare"},
	"move-outruns-replica":       {"cluster/moves/move/replicas.go:awaitReplica"},
	"move-from-restored-backend": {
		"cluster/moves/move/restored.go:checkSourceIsCurrent", "cluster/pairs/restored/restored.go:checkLoggedIn"},
	"move-to-former-replica": {
		"cluster/moves/move/replicas.go:checkLinks", "cluster/moves/move/replicas.go:logCleared=true"},
	"undelete-for-next-owner": {
		"cluster/mailboxes/undelete/owner.go:checkHistory", "cluster/mailboxes/undelete/owner.go:checkSameOwner",
		"cluster/mailboxes/undelete/plan.go:of"},
	"leftover-enters-the-map": {"fsm/departure.go:DeletedElsewhere"},
}

// TestFindsPlantedFaults measures how soon new seeds find each planted fault. It gives up after MURDER_SOAK, or ten minutes.
func TestFindsPlantedFaults(t *testing.T) {
	harness.Long(t)
	faultOf := map[string]string{}
	for name, functions := range plantedFaults {
		for _, function := range functions {
			faultOf[function] = name
		}
	}
	program := filepath.Join(t.TempDir(), "planted.test")
	buildWithout(t, faultOf, []string{"test", "-c"},
		"-vet=off", "-tags", "hashicorpmetrics sim", "-ldflags=-checklinkname=0", "-o", program, ".")

	for _, name := range slices.Sorted(maps.Keys(plantedFaults)) {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			played, found := search(t, program, name)
			if found == nil {
				t.Fatalf("not found in %d seeds", played)
			}
			t.Logf("found in %v, after %d seeds: %.200s", time.Since(began).Round(time.Second), played, found)
		})
	}
}

// search returns the first failure that occurs twice with a fault, and not without it.
func search(t *testing.T, program, fault string) (played uint64, _ *failure) {
	first, end := seed.Take(t), time.Now().Add(duration(t, "MURDER_SOAK", 10*time.Minute))
	var count atomic.Uint64
	var found atomic.Pointer[failure]
	var running sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		running.Go(func() {
			for found.Load() == nil && time.Now().Before(end) {
				sc := generateForSimulation(first + count.Add(1))
				if o := simulateWith(program, fault, sc); o.failure == nil {
					continue
				}
				if o := playWith(t, simulate, sc); o.failure == nil {
					found.CompareAndSwap(nil, simulateWith(program, fault, sc).failure)
				}
			}
		})
	}
	running.Wait()
	return count.Load(), found.Load()
}
