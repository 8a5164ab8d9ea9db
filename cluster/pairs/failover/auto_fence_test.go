package failover

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"murder/cluster/backends/health"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

var autoOn = fsm.SetSetting{Key: settingAuto + "a", Value: `{"with":"b","seconds":60}`}

func TestLastLook(t *testing.T) {
	same := func(*lastLook) {}
	back := func(l *lastLook) { l.backend.sign = backend.Greets }
	late := func(l *lastLook) { l.age = time.Hour }
	cutOff := func(l *lastLook) { l.unheard = []string{"f2"} }
	hungReplica := func(l *lastLook) { l.replica.sign = backend.Accepts }

	for i, c := range []struct {
		state  changes
		change func(*lastLook)
		want   string
		cancel bool
	}{
		{active, same, "", false},
		{active, func(l *lastLook) { l.backend.sign = backend.Accepts }, "", false},
		{active, func(l *lastLook) { back(l); cutOff(l); l.opensNothing = true }, "", false},
		{active, func(l *lastLook) { l.contacts = []health.Contact{{Node: "f1", Reached: true}} }, "f1 still reaches", true},
		{active, back, "responds again", true},
		{fenced, back, "responds again", true},
		{active, late, "decides again", true},
		{fenced, late, "", false},
		{active, cutOff, "f2 does not respond", true},
		{fenced, cutOff, "f2 does not respond", false},
		{active, hungReplica, "b does not respond", true},
		{fenced, hungReplica, "b does not respond", false},
		{active.then(fsm.SetSetting{Key: autoOn.Key}), same, "turned off", true},
		{fenced.then(fenceRecord("b", fsm.Fenced, "a")), same, "no longer its replica", true},
		{failedOver, same, "no longer its replica", true},
		{rejoined, same, "no longer its replica", true},
	} {
		look := lastLook{backend: liveness{server: "a"}, replica: liveness{server: "b", sign: backend.Greets}}
		c.change(&look)
		cancel, why := look.obstacle(changes{autoOn}.then(c.state...).apply(t, fsm.Version6).State())
		wantRefusal(t, fmt.Sprint("case ", i), why, c.want)
		if cancel != c.cancel {
			t.Errorf("case %d: cancel is %v", i, cancel)
		}
	}
}

func TestAttemptsCountPerPair(t *testing.T) {
	job := func(id uint32, created int64, params string) fsm.Command {
		return fsm.CreateJob{ID: id, Spec: fsm.JobSpec{Kind: kindFailover, Created: created, Params: params, Limits: fsm.JobLimits{Parallel: 1}}}
	}
	v := changes{
		job(1, 100, `{"backend":"a","replica":"b"}`),
		fsm.ControlJob{Job: 1, Action: fsm.StartJob},
		fsm.PutBackend{Backend: fsm.Backend{Name: "c", FencedAt: 200}},
		job(2, 300, `{"backend":"e","replica":"f"}`),
		fsm.AddJobItems{Job: 2, Items: []fsm.ItemSpec{{Name: itemName("e")}}},
		fsm.ControlJob{Job: 2, Action: fsm.StartJob},
		fsm.ControlJob{Job: 2, Action: fsm.AbortJob},
		fsm.ControlJob{Job: 2, Action: fsm.DropItems, Count: 1},
		job(3, 400, `{"backend":"g","replica":"h"}`), // never started
	}.apply(t, fsm.Version6).State()

	for pair, want := range map[[2]mbox.Server][2]int64{
		{"a", "b"}: {100, 0}, {"b", "a"}: {100, 0}, {"b", "new"}: {100, 0}, {"d", "c"}: {200, 0}, {"e", "f"}: {0, 300}, {"g", "h"}: {},
	} {
		last := lastAttempts(v, pair[:]...)
		if got := [2]int64{last.tried.Unix(), last.canceled.Unix()}; got != want {
			t.Errorf("%v: got %v, want %v", pair, got, want)
		}
	}
}

func TestOppositeFailoversPowerNothingOff(t *testing.T) {
	s := &Service{host: fenced.then(fenceRecord("b", fsm.Fenced, "a")).apply(t, fsm.Version6)}
	s.cfg.FenceExec = func() []string { return nil }
	wantRefusal(t, "a", s.powerOffFenced(t.Context(), params{Backend: "a", Replica: "b"}), "b is fenced too")
	wantRefusal(t, "b", s.powerOffFenced(t.Context(), params{Backend: "b", Replica: "a"}), "a is fenced too")
}

// faultyNetwork says which of the nodes reach a server, and which the deciding coordinator can ask.
type faultyNetwork struct {
	asked   [5]bool // three coordinators, then two frontends
	reaches map[mbox.Server][5]bool
}

func randomNetwork(r *rand.Rand) faultyNetwork {
	links := func(share float64) (up [5]bool) {
		for i := range up {
			up[i] = r.Float64() < share
		}
		return up
	}
	shares := []float64{0.1, 0.9}
	return faultyNetwork{links(0.8), map[mbox.Server][5]bool{"a": links(shares[r.IntN(2)]), "b": links(shares[r.IntN(2)])}}
}

func (n faultyNetwork) observe(server mbox.Server) (w witnesses, l liveness) {
	l.server = server
	for i, role := range []identity.Role{identity.Coordinator, identity.Coordinator, identity.Coordinator, identity.Frontend, identity.Frontend} {
		reached := n.reaches[server][i]
		if n.asked[i] {
			w.contacts = append(w.contacts, health.Contact{Role: role, Reached: reached, For: time.Minute})
		} else if role == identity.Frontend {
			w.unheard = append(w.unheard, fmt.Sprint(i))
		}
		if n.asked[i] && reached {
			l.sign = backend.Greets
		}
	}
	return w, l
}

// Both servers run. The network changes between the leader's decision and the worker's look, and the leader may have an outdated
// view in which either server is the backend.
func TestNetworkFaultsSpareServersInUse(t *testing.T) {
	r, now, poweredOff := rand.New(rand.NewPCG(1, 2)), time.Unix(1e9, 0), 0
	for _, state := range []changes{active, fenced, failedOver, returned, rejoined} {
		v := state.then(autoOn).apply(t, fsm.Version6).State()
		for range 4000 {
			pair := [][2]mbox.Server{{"a", "b"}, {"b", "a"}}[r.IntN(2)]
			victim, other := pair[0], pair[1]
			early, late := randomNetwork(r), randomNetwork(r)

			o := outage{now: now, wait: time.Minute, coordinators: 3, frontends: 2, point: replication.Point{Time: now, Seen: now, Relayed: true}}
			o.witnesses, _ = early.observe(victim)
			var look lastLook
			look.witnesses, look.backend = late.observe(victim)
			_, look.replica = late.observe(other)
			if _, why := look.obstacle(v); why != nil || o.obstacle() != nil {
				continue
			}

			poweredOff++
			for _, n := range []faultyNetwork{early, late} {
				for i, reached := range n.reaches[victim] {
					if reached && (n.asked[i] || i >= 3) {
						t.Fatalf("%s is powered off, although node %d reaches it: %+v", victim, i, n)
					}
				}
			}
			if v.Fenced(other) || !v.Standby(other) || late.reaches[other] == [5]bool{} {
				t.Fatalf("%s is powered off, although %s cannot replace it: %+v, %+v", victim, other, v.Pair(other), late)
			}
		}
	}
	if poweredOff == 0 {
		t.Error("no case has led to a failover")
	}
}
