package failover

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/cluster/backends/health"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/identity"
)

func TestWhenFailoverIsAutomatic(t *testing.T) {
	for want, change := range map[string]func(*outage){
		"":                    func(o *outage) { o.contacts = o.contacts[1:4] }, // a coordinator and a frontend have been stopped
		"c1 still reaches it": func(o *outage) { o.contacts[0].Reached = true },
		"f2 still reaches it": func(o *outage) { o.contacts[4].Reached = true },
		"only 1 of 3 coord":   func(o *outage) { o.contacts[0].For, o.contacts[1].For = time.Minute, time.Minute },
		"0 of 2 frontends":    func(o *outage) { o.contacts = o.contacts[:3] },
		"f2 does not respond": func(o *outage) { o.contacts, o.unheard = o.contacts[:4], []string{"f2"} },
		"a minute ago":        func(o *outage) { o.last.canceled = o.now.Add(-time.Second) },
		"is down too":         func(o *outage) { o.replicaContacts = o.contacts },
		"still be starting":   func(o *outage) { o.replicaContacts = []health.Contact{{Reached: true, For: time.Minute}} },
		"not known how far":   func(o *outage) { o.point.Seen = o.point.Seen.Add(-time.Minute) },
		"not known":           func(o *outage) { o.point = replication.Point{} },
		"through the cluster": func(o *outage) { o.point.Relayed = false },
		"up to 1m2s behind":   func(o *outage) { o.point.Time = o.point.Time.Add(-time.Minute) },
		"not protected":       func(o *outage) { o.unprotected = errors.New("not protected") },
		"lacks changes":       func(o *outage) { o.point.Diverged = true },
		"an hour ago":         func(o *outage) { o.last.tried = o.now.Add(-59 * time.Minute) },
		"how far its replica": func(o *outage) { // the coordinators lost it an hour before the frontends
			o.point.Time, o.point.Seen = o.point.Time.Add(-time.Hour), o.point.Seen.Add(-time.Hour)
			for i := range 3 {
				o.contacts[i].For += time.Hour
			}
		},
	} {
		now := time.Unix(1e9, 0)
		died := now.Add(-5 * time.Minute)
		o := outage{now: now, wait: 5 * time.Minute, coordinators: 3, frontends: 2, point: replication.Point{Time: died.Add(-2 * time.Second), Seen: died, Relayed: true}}
		for _, node := range []string{"c1", "c2", "c3", "f1", "f2"} {
			role := map[byte]identity.Role{'c': identity.Coordinator, 'f': identity.Frontend}[node[0]]
			o.contacts = append(o.contacts, health.Contact{Node: node, Role: role, For: 5 * time.Minute})
		}
		change(&o)
		if err := o.obstacle(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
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
		change func(*outage)
	}{
		{"", func(*outage) {}},
		{"", func(o *outage) { o.contacts = o.contacts[:2] }},
		{"", func(o *outage) { o.last.tried, o.last.automatic = now, ago(61, 2, 0) }},
		{"3 times", func(o *outage) { o.last.automatic = ago(59, 2, 1) }},
		{"an hour ago", func(o *outage) { o.last.failed = now }},
		{"f3 still reaches", func(o *outage) { o.contacts[2].Reached = true }},
		{"0 of 1 frontends", func(o *outage) { o.contacts[2].For = time.Second }},
		{"1 of 3 coordinators", func(o *outage) { o.contacts = o.contacts[1:] }},
		{"not protected", func(o *outage) { o.unprotected = errors.New("not protected") }},
	} {
		o := outage{now: now, wait: time.Minute, recorded: true, coordinators: 3, frontends: 3, point: replication.Point{Relayed: true}}
		o.unheard = []string{"f1", "f2"}
		o.contacts = []health.Contact{{Node: "c2", Role: identity.Coordinator, For: o.wait}, {Node: "c3", Role: identity.Coordinator, For: o.wait},
			{Node: "f3", Role: identity.Frontend, For: o.wait}}
		c.change(&o)
		wantRefusal(t, fmt.Sprint("case ", i), o.obstacle(), c.want)
	}
}

func TestWhenLostSpoolFailsOver(t *testing.T) {
	for _, c := range []struct {
		want   string
		change func(*outage)
	}{
		{"", func(*outage) {}}, // the markers stopped with the spool
		{"", func(o *outage) { o.point.Time = o.now }},
		{"", func(o *outage) { o.point.Closed, o.closedSince = o.closedSince, o.closedSince.Add(time.Minute) }}, // a new leader
		{"common fault", func(o *outage) { o.replicaClosed = o.now.Add(-time.Minute) }},
		{"", func(o *outage) { o.replicaClosed = o.now.Add(-o.wait) }},
		{"up to 1m2s behind", func(o *outage) { o.point.Time = o.point.Time.Add(-time.Minute) }},
		{"not known", func(o *outage) { o.point = replication.Point{} }},
		{"lacks changes", func(o *outage) { o.point.Diverged = true }},
		{"through the cluster", func(o *outage) { o.point.Relayed = false }},
		{"an hour ago", func(o *outage) { o.last.tried = o.now.Add(-time.Minute) }},
	} {
		now := time.Unix(1e9, 0)
		lost := now.Add(-5 * time.Minute)
		o := outage{now: now, wait: 5 * time.Minute, closedSince: lost, point: replication.Point{Time: lost.Add(-2 * time.Second), Seen: now, Relayed: true}}
		c.change(&o)
		if err := o.obstacle(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestRecordedOutageNeedsANodeThatServesClients(t *testing.T) {
	for serving, want := range map[string]bool{"f1": false, "c1": true} {
		o := outage{wait: time.Minute, recorded: true, coordinators: 1, frontends: 1, serving: []string{"f1", serving}}
		o.contacts = []health.Contact{{Node: "c1", Role: identity.Coordinator, For: time.Minute}}
		if _, err := o.confirmed(); (err == nil) != want {
			t.Errorf("with %s serving: %v", serving, err)
		}
	}
}
