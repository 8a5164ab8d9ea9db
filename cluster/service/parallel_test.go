package service

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/peer/identity"
	"murder/fsm"
)

func TestParallelYieldsAsTasksEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delays := map[string]time.Duration{"slow": time.Hour, "second": 2 * time.Second, "first": time.Second}
		var started atomic.Int32
		began := time.Now()
		results := Parallel([]fsm.Node{{ID: "slow"}, {ID: "second"}, {ID: "first"}}, func(n fsm.Node) string {
			started.Add(1)
			time.Sleep(delays[n.ID])
			return n.ID
		})
		synctest.Wait()
		if started.Load() != 3 {
			t.Errorf("%d tasks have started before their results are read", started.Load())
		}

		var got []string
		for id := range results {
			got = append(got, id)
			if len(got) == 2 {
				break
			}
		}
		if !slices.Equal(got, []string{"first", "second"}) || time.Since(began) != 2*time.Second {
			t.Errorf("got %q after %v", got, time.Since(began))
		}
		time.Sleep(time.Hour) // synctest fails if the slow task cannot end without a reader
	})
}

func TestCollectSortsRepliesAndFailures(t *testing.T) {
	double := Method[int, int]{Name: "double", NotToAgents: true}
	h := newHost(t, double.Handle(func(_ context.Context, _ identity.Member, n int) (int, error) { return 2 * n, nil }))

	got := double.Collect(t.Context(), h, []fsm.Node{h.Node("gone"), h.Node("c1"), h.Node("a1")}, 21)
	if len(got) != 3 || got[0].Node.Role != fsm.RoleAgent || got[0].Err == nil || got[1].Out != 42 || got[1].Err != nil ||
		got[2].Node.ID != "gone" || got[2].Err == nil {
		t.Errorf("got %+v", got)
	}
}
