package decide

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/cluster/backends/health"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/kit/pairstate"
)

func TestWhenFailoverIsAutomatic(t *testing.T) {
	for want, change := range map[string]func(*Outage){
		"":                    func(o *Outage) { o.Contacts = o.Contacts[1:4] }, // a coordinator and a frontend have been stopped
		"c1 still reaches it": func(o *Outage) { o.Contacts[0].Reached = true },
		"f2 still reaches it": func(o *Outage) { o.Contacts[4].Reached = true },
		"only 1 of 3 coord":   func(o *Outage) { o.Contacts[0].For, o.Contacts[1].For = time.Minute, time.Minute },
		"0 of 2 frontends":    func(o *Outage) { o.Contacts = o.Contacts[:3] },
		"f2 does not respond": func(o *Outage) { o.Contacts, o.Unheard = o.Contacts[:4], []string{"f2"} },
		"a minute ago":        func(o *Outage) { o.Last.canceled = o.Now.Add(-time.Second) },
		"is down too":         func(o *Outage) { o.ReplicaContacts = o.Contacts },
		"still be starting":   func(o *Outage) { o.ReplicaContacts = []health.Contact{{Reached: true, For: time.Minute}} },
		"not known how far":   func(o *Outage) { o.Progress.Seen = o.Progress.Seen.Add(-time.Minute) },
		"not known":           func(o *Outage) { o.Progress = Progress{} },
		"through the cluster": func(o *Outage) { o.Progress.Relayed = false },
		"up to 1m2s behind":   func(o *Outage) { o.Progress.Time = o.Progress.Time.Add(-time.Minute) },
		"not protected":       func(o *Outage) { o.Unprotected = errors.New("not protected") },
		"lacks changes":       func(o *Outage) { o.Progress.Diverged = true },
		"an hour ago":         func(o *Outage) { o.Last.tried = o.Now.Add(-59 * time.Minute) },
		"how far its replica": func(o *Outage) { // the coordinators lost it an hour before the frontends
			o.Progress.Time, o.Progress.Seen = o.Progress.Time.Add(-time.Hour), o.Progress.Seen.Add(-time.Hour)
			for i := range 3 {
				o.Contacts[i].For += time.Hour
			}
		},
	} {
		now := time.Unix(1e9, 0)
		died := now.Add(-5 * time.Minute)
		o := Outage{Now: now, Wait: 5 * time.Minute, coordinators: 3, frontends: 2, Progress: Progress{MaxUnobserved: 30 * time.Second, Time: died.Add(-2 * time.Second), Seen: died, Relayed: true}}
		for _, node := range []string{"c1", "c2", "c3", "f1", "f2"} {
			role := map[byte]identity.Role{'c': identity.Coordinator, 'f': identity.Frontend}[node[0]]
			o.Contacts = append(o.Contacts, health.Contact{Node: node, Role: role, For: 5 * time.Minute})
		}
		change(&o)
		if err := o.Obstacle(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestWhenSynchronousPairFailsOver(t *testing.T) {
	now := time.Unix(1e9, 0)
	ago := func(minutes ...int) (times []time.Time) {
		for _, m := range minutes {
			times = append(times, now.Add(-time.Duration(m)*time.Minute))
		}
		return times
	}

	for i, c := range []struct {
		want   string
		change func(*Outage)
	}{
		{"", func(*Outage) {}},
		{"", func(o *Outage) { o.Contacts = o.Contacts[:2] }},
		{"", func(o *Outage) { o.Last.tried, o.Last.automatic = now, ago(61, 2, 0) }},
		{"3 times", func(o *Outage) { o.Last.automatic = ago(59, 2, 1) }},
		{"an hour ago", func(o *Outage) { o.Last.failed = now }},
		{"f3 still reaches", func(o *Outage) { o.Contacts[2].Reached = true }},
		{"0 of 1 frontends", func(o *Outage) { o.Contacts[2].For = time.Second }},
		{"1 of 3 coordinators", func(o *Outage) { o.Contacts = o.Contacts[1:] }},
		{"not protected", func(o *Outage) { o.Unprotected = errors.New("not protected") }},
	} {
		o := Outage{Now: now, Wait: time.Minute, Recorded: true, coordinators: 3, frontends: 3, Progress: Progress{MaxUnobserved: 30 * time.Second, Relayed: true}}
		o.Unheard = []string{"f1", "f2"}
		o.Contacts = []health.Contact{{Node: "c2", Role: identity.Coordinator, For: o.Wait}, {Node: "c3", Role: identity.Coordinator, For: o.Wait},
			{Node: "f3", Role: identity.Frontend, For: o.Wait}}
		c.change(&o)
		pairstate.WantRefusal(t, fmt.Sprint("case ", i), o.Obstacle(), c.want)
	}
}

func TestWhenLostSpoolFailsOver(t *testing.T) {
	for _, c := range []struct {
		want   string
		change func(*Outage)
	}{
		{"", func(*Outage) {}}, // the markers stopped with the spool
		{"", func(o *Outage) { o.Progress.Time = o.Now }},
		{"", func(o *Outage) { o.Progress.Closed, o.ClosedSince = o.ClosedSince, o.ClosedSince.Add(time.Minute) }}, // a new leader
		{"common fault", func(o *Outage) { o.ReplicaClosed = o.Now.Add(-time.Minute) }},
		{"", func(o *Outage) { o.ReplicaClosed = o.Now.Add(-o.Wait) }},
		{"up to 1m2s behind", func(o *Outage) { o.Progress.Time = o.Progress.Time.Add(-time.Minute) }},
		{"not known", func(o *Outage) { o.Progress = Progress{} }},
		{"lacks changes", func(o *Outage) { o.Progress.Diverged = true }},
		{"through the cluster", func(o *Outage) { o.Progress.Relayed = false }},
		{"an hour ago", func(o *Outage) { o.Last.tried = o.Now.Add(-time.Minute) }},
	} {
		now := time.Unix(1e9, 0)
		lost := now.Add(-5 * time.Minute)
		o := Outage{Now: now, Wait: 5 * time.Minute, ClosedSince: lost, Progress: Progress{MaxUnobserved: 30 * time.Second, Time: lost.Add(-2 * time.Second), Seen: now, Relayed: true}}
		c.change(&o)
		if err := o.Obstacle(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestRecordedOutageNeedsANodeThatServesClients(t *testing.T) {
	for serving, want := range map[string]bool{"f1": false, "c1": true} {
		o := Outage{Wait: time.Minute, Recorded: true, coordinators: 1, frontends: 1, serving: []string{"f1", serving}}
		o.Contacts = []health.Contact{{Node: "c1", Role: identity.Coordinator, For: time.Minute}}
		if _, err := o.Confirmed(); (err == nil) != want {
			t.Errorf("with %s serving: %v", serving, err)
		}
	}
}

func TestAttemptsCountPerPair(t *testing.T) {
	job := func(id uint32, created int64, params string) fsm.Command {
		return fsm.CreateJob{ID: id, Spec: fsm.JobSpec{Kind: pairjob.KindFailover, Created: created, Params: params, Limits: fsm.JobLimits{Parallel: 1}}}
	}
	v := pairstate.Changes{
		job(1, 100, `{"backend":"a","replica":"b"}`),
		fsm.ControlJob{Job: 1, Action: fsm.StartJob},
		fsm.PutBackend{Backend: fsm.Backend{Name: "c", FencedAt: 200}},
		job(2, 300, `{"backend":"e","replica":"f"}`),
		fsm.AddJobItems{Job: 2, Items: []fsm.ItemSpec{{Name: pairjob.ItemName("e")}}},
		fsm.ControlJob{Job: 2, Action: fsm.StartJob},
		fsm.ControlJob{Job: 2, Action: fsm.AbortJob},
		fsm.ControlJob{Job: 2, Action: fsm.DropItems, Count: 1},
		job(3, 400, `{"backend":"g","replica":"h"}`), // never started
	}.Apply(t, fsm.Version6).State()

	for pair, want := range map[[2]mbox.Server][2]int64{
		{"a", "b"}: {100, 0}, {"b", "a"}: {100, 0}, {"b", "new"}: {100, 0}, {"d", "c"}: {200, 0}, {"e", "f"}: {0, 300}, {"g", "h"}: {},
	} {
		last := LastAttempts(v, pair[:]...)
		if got := [2]int64{last.tried.Unix(), last.canceled.Unix()}; got != want {
			t.Errorf("%v: got %v, want %v", pair, got, want)
		}
	}
}
