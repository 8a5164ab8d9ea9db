package reconcile

import (
	"reflect"
	"testing"

	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const (
	kim, kimsWork mbox.Name = "user.kim", "user.kim.work"
	kimsACL       mbox.ACL  = "kim\tlrs\t"
)

func write(kind mbox.Kind, name mbox.Name, server mbox.Server) mbox.Write {
	return mbox.Write{Kind: kind, Name: name, Location: mbox.At(server, "default"), ACL: kimsACL, By: mbox.Session{ID: "c1-1", Servers: []mbox.Server{server}}}
}

// newMap returns an empty map, and a function that applies a command to it.
func newMap(t *testing.T) (*fsm.Machine, func(fsm.Command)) {
	m := fsm.New()
	return m, func(c fsm.Command) {
		if _, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}})); err != nil {
			t.Fatal(err)
		}
	}
}

// compareBe1 returns a round of be1 on a real map, which gets some writes before the round and some during it.
func compareBe1(t *testing.T, before, during []mbox.Write) *comparison {
	m, apply := newMap(t)
	apply(fsm.SetClusterVersion{Version: fsm.Version5})
	for _, w := range before {
		apply(fsm.CommandFor(w, 1))
	}
	c := &comparison{Service: &Service{host: &service.Host{ID: "c1", State: m.View}}, task: task{Server: "be1"}, before: m.View()}
	for _, w := range during {
		apply(fsm.CommandFor(w, 1))
	}
	return c
}

func TestDiffers(t *testing.T) {
	active, missing := mbox.Entry{State: mbox.Active, ACL: kimsACL}, mbox.Entry{State: mbox.Active, ACL: kimsACL, Missing: true}
	present, absent := cyrusadmin.Answer{Presence: cyrusadmin.Present, ACL: kimsACL}, cyrusadmin.Answer{Presence: cyrusadmin.Absent}
	for name, c := range map[string]struct {
		item
		want bool
	}{
		"equal":                   {item{record: active, answer: present}, false},
		"nowhere":                 {item{answer: absent}, false},
		"no record":               {item{answer: present}, true},
		"no mailbox":              {item{record: active, answer: absent}, true},
		"listed, but with no ACL": {item{record: active, answer: absent, listed: cyrusadmin.Present}, false},
		"no definite response":    {item{record: active}, false},
		"another ACL":             {item{record: active, answer: cyrusadmin.Answer{Presence: cyrusadmin.Present}}, true},
		"back again":              {item{record: missing, answer: present}, true},
	} {
		if got := c.differs(); got != c.want {
			t.Errorf("%s: differs() = %t", name, got)
		}
	}
}

func TestPlaceAMailboxThatTheMapLacksOrHasElsewhere(t *testing.T) {
	type writes = []mbox.Write
	here, there, deleted := write(mbox.Activate, kim, "be1"), write(mbox.Activate, kim, "be2"), write(mbox.Delete, kim, "be2")
	leaving, fromBackup := write(mbox.Deactivate, kim, "be1"), there
	fromBackup.By.ID = mbox.RestoreSession
	one := func(name mbox.Name) Names { return Names{1, []mbox.Name{name}} }

	for name, c := range map[string]struct {
		mailbox        mbox.Name
		before, during writes
		holderLacks    bool
		acl            mbox.ACL
		want           Report
		writes         int
	}{
		"new user":                      {mailbox: kim, want: Report{Added: 1}, writes: 1},
		"new folder":                    {mailbox: kimsWork, before: writes{here}, want: Report{Added: 1}, writes: 1},
		"registered meanwhile":          {mailbox: kim, during: writes{here}},
		"user in transfer":              {mailbox: kimsWork, before: writes{here, leaving}},
		"frozen by a move":              {mailbox: cyrussync.FrozenName("notices")},
		"created by a cleanup":          {mailbox: kim, acl: mbox.WipeACL, want: Report{Stale: one(kim)}},
		"deleted meanwhile":             {mailbox: kim, before: writes{there}, during: writes{deleted}, want: Report{Postponed: 1}},
		"inbox changed meanwhile":       {mailbox: kimsWork, during: writes{there}, want: Report{Postponed: 1}},
		"inbox elsewhere":               {mailbox: kimsWork, before: writes{there}, want: Report{Stray: one(kimsWork)}},
		"new conflict":                  {mailbox: kim, before: writes{there}, want: Report{Conflicts: 1}, writes: 1},
		"known conflict":                {mailbox: kim, before: writes{there, here}, want: Report{Conflicts: 1}},
		"lost by its holder":            {mailbox: kim, before: writes{there}, holderLacks: true, want: Report{Conflicts: 1}, writes: 1},
		"outdated backup":               {mailbox: kim, before: writes{fromBackup}, holderLacks: true, want: Report{Relocated: 1}, writes: 1},
		"backup that its holder backs":  {mailbox: kim, before: writes{fromBackup}, want: Report{Conflicts: 1}, writes: 1},
		"leftover":                      {mailbox: kim, before: writes{here, leaving, there}, want: Report{Stale: one(kim)}},
		"folder of a leftover":          {mailbox: kimsWork, before: writes{here, leaving, there}, want: Report{Stale: one(kimsWork)}},
		"leftover of a deleted user":    {mailbox: kim, before: writes{here, leaving, there, deleted}, want: Report{Stale: one(kim)}},
		"leftover that is the last one": {mailbox: kim, before: writes{here, leaving, there}, holderLacks: true, want: Report{Conflicts: 1}, writes: 1},
	} {
		round := compareBe1(t, c.before, c.during)
		copies := []mbox.Entry{{Name: c.mailbox, Location: mbox.At("be1", "default"), ACL: c.acl}}
		changes := round.place(round.host.State(), copies, map[mbox.Name]bool{c.mailbox: c.holderLacks})

		for _, ch := range changes {
			*ch.count++
			if takesOver := ch.By.Flags&mbox.Takeover != 0; ch.IfIndex == 0 || takesOver != (c.want.Relocated > 0) {
				t.Errorf("%s: the write is %+v", name, ch.Write)
			}
		}
		if !reflect.DeepEqual(round.report, c.want) || len(changes) != c.writes {
			t.Errorf("%s: %d writes and %+v, want %d and %+v", name, len(changes), round.report, c.writes, c.want)
		}
	}
}

func TestIdentify(t *testing.T) {
	opened := map[mbox.Name]cyrusadmin.Mailbox{kim: {Partition: "ssd", ACL: "outdated\tl\t"}}
	for _, c := range []struct {
		name       mbox.Name
		listed     cyrusadmin.Presence
		found      bool
		unreadable int
	}{
		{kim, cyrusadmin.Present, true, 0},
		{"user.kim.#sieve", cyrusadmin.Present, true, 0},
		{"user.lee.#sieve", cyrusadmin.Present, false, 1},
		{"DELETED.user.kim.#sieve.7FFFF000", cyrusadmin.Present, false, 0},
		{kimsWork, cyrusadmin.Present, false, 1},
		{kimsWork, cyrusadmin.Placeholder, false, 0},
	} {
		var want mbox.Entry
		if c.found {
			want = mbox.Entry{Name: c.name, Location: mbox.At("be1", "ssd"), ACL: kimsACL}
		}

		round := compareBe1(t, nil, nil)
		got, found := round.identify(item{candidates: []mbox.Name{c.name}, listed: c.listed, answer: cyrusadmin.Answer{ACL: kimsACL}}, opened)
		if got != want || found != c.found || round.report.Unreadable.Count != c.unreadable {
			t.Errorf("%+v: got %+v, %t, %+v", c, got, found, round.report.Unreadable)
		}
	}
}

func TestALookConfirmsOnlyEarlierDeletions(t *testing.T) {
	d := deletions{pending: map[mbox.Name]uint64{"user.before": 5, "user.after": 6, "user.other": 1}}
	names := []mbox.Name{"user.before", "user.after"}
	for _, look := range []Report{{Index: 5, Postponed: 1}, {Index: 5, Error: "timeout"}} {
		if again := d.checked(names, &look); len(again) != 2 || d.pending["user.before"] == 0 {
			t.Errorf("after the unfinished look %+v: again %v, pending %v", look, again, d.pending)
		}
	}

	d.checked(names, &Report{Index: 5})
	if !reflect.DeepEqual(d.pending, map[mbox.Name]uint64{"user.after": 6, "user.other": 1}) {
		t.Errorf("still pending: %v", d.pending)
	}
}
