package backendjoin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/backends/enroll"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/pairs/syncrep"
	"murder/fsm"
	"murder/internal/config"
	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

func TestStoreConflicts(t *testing.T) {
	jane := []mbox.Name{"user.jane"}
	taken := enroll.Comparison{Conflicts: 1, Examples: []string{"user.jane exists on be2"}}
	for name, c := range map[string]struct {
		site  enroll.Site
		store store
		want  string
	}{
		"standalone":              {store: store{mailboxes: jane}},
		"taken name":              {store: store{mailboxes: jane, inMap: taken}, want: "user.jane exists on be2"},
		"removed, with old mail":  {store: store{mailboxes: jane, inMap: taken, configured: true}, want: "Rename these"},
		"reinstalled, empty":      {site: enroll.Site{Mailboxes: 9}, want: "has 0 of them"},
		"empty, for a restore":    {enroll.Site{Replica: "be2", Mailboxes: 9}, store{lost: true}, ""},
		"not empty after all":     {enroll.Site{Mailboxes: 9}, store{lost: true, mailboxes: jane}, "has 0 of them"},
		"lost database":           {enroll.Site{Mailboxes: 9}, store{configured: true}, "has 0 of them"},
		"replica with own mail":   {enroll.Site{Primary: "be2", Declared: true}, store{mailboxes: jane}, "overwrites"},
		"backend made a replica":  {enroll.Site{Primary: "be2"}, store{mailboxes: jane, configured: true}, "overwrites"},
		"replica with copies":     {enroll.Site{Primary: "be2", Declared: true}, store{mailboxes: jane, inMap: taken, configured: true}, ""},
		"missing partition":       {site: enroll.Site{Primary: "be2", Partitions: []string{"ssd"}}, want: "partition-ssd"},
		"failed over":             {enroll.Site{Fenced: true}, store{mailboxes: jane, configured: true}, "--rejoin"},
		"failed over, rebuilt":    {site: enroll.Site{Fenced: true, Mailboxes: 1}},
		"replacing, with mail":    {enroll.Site{Fenced: true, Rejoining: true, Primary: "be2"}, store{mailboxes: jane}, "nowhere else"},
		"replacing, interrupted":  {enroll.Site{Fenced: true, Rejoining: true, Primary: "be2"}, store{mailboxes: jane, configured: true}, ""},
		"failing over, rebuilt":   {site: enroll.Site{Fenced: true, Replica: "be2", Mailboxes: 9}, want: "is unfinished"},
		"rebuilt, with a replica": {site: enroll.Site{Replica: "be2", Mailboxes: 9}, want: "fail over to be2"},
		"user named like admin":   {store: store{mailboxes: []mbox.Name{"user.mover"}}, want: "access to all mail"},
	} {
		c.site.Cyrus = cyrusconf.Server{Name: "be1", Namespace: &mbox.Namespace{}, Admin: cyrusconf.Login{Name: "mover"}}
		got := strings.Join(storeConflicts(c.site, c.store), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAgentGetsTheSharedSettings(t *testing.T) {
	coordinator := config.Default(config.Coordinator)
	err := errors.Join(coordinator.Set("cluster.timing", "wan"), coordinator.Set("namespace.defaultdomain", "example.org"),
		coordinator.Set("mupdate.conflict_brake", "7"), coordinator.Set("move.authname", "mover"))
	if err != nil {
		t.Fatal(err)
	}
	shared := coordinator.SharedWithAgents()
	text, err := newAgentFile(enroll.Site{Host: "2001:db8::1", Agent: shared})
	if err != nil {
		t.Fatal(err)
	}

	agent, err := config.Parse(text, "agent")
	if err != nil || len(shared) != 3 || !maps.Equal(agent.SharedWithAgents(), shared) || agent.Cluster.Advertise != "[2001:db8::1]:7401" {
		t.Errorf("%v from %v:\n%s", err, shared, text)
	}
}

func TestCopyResumesBeforeItsFirstFailure(t *testing.T) {
	var units []mbox.Name
	for i := range 70 {
		units = append(units, mbox.Name(fmt.Sprintf("user.u%02d", i)))
	}

	for name, test := range map[string]struct {
		fails          func(call int, batch []mbox.Name) bool
		done, failures int
		through        mbox.Name
	}{
		"briefly locked": {func(call int, _ []mbox.Name) bool { return call < 3 }, 70, 0, "user.u69"},
		"corrupt user":   {func(_ int, batch []mbox.Name) bool { return slices.Contains(batch, "user.u25") }, 69, 1, "user.u19"},
		"replica stops":  {func(call int, _ []mbox.Name) bool { return call > 2 }, 40, maxFailuresInRow, "user.u39"},
	} {
		var through mbox.Name
		calls := 0
		c := copier{checkpoint: func(name mbox.Name) error { through = name; return nil }}
		c.send = func(_ context.Context, batch []mbox.Name) error {
			calls++
			if test.fails(calls, batch) {
				return errors.New("refused")
			}
			return nil
		}

		err := c.run(t.Context(), units)
		if c.done != test.done || len(c.failures) != test.failures || through != test.through || (err == nil) != (test.failures == 0) {
			t.Errorf("%s: copied %d, saved %s: %v", name, c.done, through, err)
		}
	}
}

func TestCopyWaitsForTheLeader(t *testing.T) {
	const copyTime = time.Hour
	for name, c := range map[string]struct {
		mode       fsm.SyncMode
		protection *syncrep.Protection
		want       time.Duration
	}{
		"asynchronous":  {fsm.SyncOff, &syncrep.Protection{Status: "out"}, 0},
		"not finalized": {fsm.SyncPrefer, nil, 0},
		"in parts":      {fsm.SyncRequire, &syncrep.Protection{Status: "joining"}, copyTime},
		"large copy":    {fsm.SyncPrefer, &syncrep.Protection{Status: "out"}, copyTime},
		"failing":       {fsm.SyncPrefer, &syncrep.Protection{Status: "joining", Delay: "it cannot open user.ann"}, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			read := func(context.Context) (pairstatus.Status, error) {
				if time.Since(began) >= copyTime {
					c.protection.Status = "in"
				}
				return pairstatus.Status{Sync: c.mode, Protection: c.protection, Lag: &supervisor.Lag{}}, nil
			}

			err := awaitPacedCopy(t.Context(), read, func(string, ...any) {})
			if waited := time.Since(began); err != nil || waited != c.want {
				t.Errorf("%s: waited %v, want %v: %v", name, waited, c.want, err)
			}
		})
	}
}

func TestHostThatAwaitsARestoreCopiesNothing(t *testing.T) {
	for _, lost := range []bool{false, true} {
		j := &Join{Site: enroll.Site{Replica: "be1r"}, o: Options{MailLost: lost}}
		if j.needsCopy() == lost {
			t.Errorf("with --mail-lost=%v, needsCopy is %v", lost, j.needsCopy())
		}
	}
}

func TestCopyProtectsTheReplica(t *testing.T) {
	ahead := supervisor.Lag{Complete: true}
	ahead.Ahead.Count = 1
	for name, c := range map[string]struct {
		lag                   supervisor.Lag
		inUse, waits, refuses bool
	}{
		"new replica":      {},
		"new leader":       {inUse: true, waits: true},
		"compared":         {lag: supervisor.Lag{Complete: true}, inUse: true},
		"hung replica":     {lag: supervisor.Lag{ReplicaError: "timeout"}, waits: true},
		"restored backend": {lag: supervisor.Lag{Restored: true}, refuses: true},
		"replica ahead":    {lag: ahead, inUse: true, refuses: true},
	} {
		obstacle, err := copyObstacle(c.lag, c.inUse), checkNotNewer(c.lag)
		if (obstacle != "") != c.waits || (err != nil) != c.refuses {
			t.Errorf("%s: %q, %v", name, obstacle, err)
		}
	}
}

func TestOnlyAServerInServiceKeepsItsAccounts(t *testing.T) {
	for name, c := range map[string]struct {
		site  enroll.Site
		login string
		want  bool
	}{
		"in service":                {enroll.Site{Mailboxes: 9}, "be1", true},
		"reinstalled with its mail": {enroll.Site{Mailboxes: 9}, "", false},
		"never reached":             {enroll.Site{Mailboxes: 9, Pending: true}, "be1", false},
	} {
		if got := inService(c.site, c.login); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
