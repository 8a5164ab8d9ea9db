package decide

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"murder/cluster/backends/health"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/test/kit/pairstate"
)

var autoOn = fsm.SetSetting{Key: SettingAuto + "a", Value: `{"with":"b","seconds":60}`}

func TestLastLook(t *testing.T) {
	same := func(*LastLook) {}
	back := func(l *LastLook) { l.Backend.Sign = backend.Greets }
	late := func(l *LastLook) { l.Age = time.Hour }
	cutOff := func(l *LastLook) { l.Unheard = []string{"f2"} }
	hungReplica := func(l *LastLook) { l.Replica.Sign = backend.Accepts }

	for i, c := range []struct {
		state  pairstate.Changes
		change func(*LastLook)
		want   string
		cancel bool
	}{
		{pairstate.Active, same, "", false},
		{pairstate.Active, func(l *LastLook) { l.Backend.Sign = backend.Accepts }, "", false},
		{pairstate.Active, func(l *LastLook) { back(l); cutOff(l); l.OpensNothing = true }, "", false},
		{pairstate.Active, func(l *LastLook) { l.Contacts = []health.Contact{{Node: "f1", Reached: true}} }, "f1 still reaches", true},
		{pairstate.Active, back, "responds again", true},
		{pairstate.Fenced, back, "responds again", true},
		{pairstate.Active, late, "decides again", true},
		{pairstate.Fenced, late, "", false},
		{pairstate.Active, cutOff, "f2 does not respond", true},
		{pairstate.Fenced, cutOff, "f2 does not respond", false},
		{pairstate.Active, hungReplica, "b does not respond", true},
		{pairstate.Fenced, hungReplica, "b does not respond", false},
		{pairstate.Active.Then(fsm.SetSetting{Key: autoOn.Key}), same, "turned off", true},
		{pairstate.Fenced.Then(pairstate.FenceRecord("b", fsm.Fenced, "a")), same, "no longer its replica", true},
		{pairstate.FailedOver, same, "no longer its replica", true},
		{pairstate.Rejoined, same, "no longer its replica", true},
	} {
		look := LastLook{Backend: Liveness{Server: "a"}, Replica: Liveness{Server: "b", Sign: backend.Greets}}
		c.change(&look)
		cancel, why := look.Obstacle(pairstate.Changes{autoOn}.Then(c.state...).Apply(t, fsm.Version6).State())
		pairstate.WantRefusal(t, fmt.Sprint("case ", i), why, c.want)
		if cancel != c.cancel {
			t.Errorf("case %d: cancel is %v", i, cancel)
		}
	}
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

func (n faultyNetwork) observe(server mbox.Server) (w Witnesses, l Liveness) {
	l.Server = server
	for i, role := range []identity.Role{identity.Coordinator, identity.Coordinator, identity.Coordinator, identity.Frontend, identity.Frontend} {
		reached := n.reaches[server][i]
		if n.asked[i] {
			w.Contacts = append(w.Contacts, health.Contact{Role: role, Reached: reached, For: time.Minute})
		} else if role == identity.Frontend {
			w.Unheard = append(w.Unheard, fmt.Sprint(i))
		}
		if n.asked[i] && reached {
			l.Sign = backend.Greets
		}
	}
	return w, l
}

// Both servers run. The network changes between the leader's decision and the worker's look, and the leader may have an outdated
// view in which either server is the backend.
func TestNetworkFaultsSpareServersInUse(t *testing.T) {
	r, now, poweredOff := rand.New(rand.NewPCG(1, 2)), time.Unix(1e9, 0), 0
	for _, state := range []pairstate.Changes{pairstate.Active, pairstate.Fenced, pairstate.FailedOver, pairstate.Returned, pairstate.Rejoined} {
		v := state.Then(autoOn).Apply(t, fsm.Version6).State()
		for range 4000 {
			pair := [][2]mbox.Server{{"a", "b"}, {"b", "a"}}[r.IntN(2)]
			victim, other := pair[0], pair[1]
			early, late := randomNetwork(r), randomNetwork(r)

			o := Outage{Now: now, Wait: time.Minute, coordinators: 3, frontends: 2, Progress: Progress{MaxUnobserved: 30 * time.Second, Time: now, Seen: now, Relayed: true}}
			o.Witnesses, _ = early.observe(victim)
			var look LastLook
			look.Witnesses, look.Backend = late.observe(victim)
			_, look.Replica = late.observe(other)
			if _, why := look.Obstacle(v); why != nil || o.Obstacle() != nil {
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
