package mailbackup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/config"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

const day = 24 * time.Hour

// hour is a time on the test's day, two hours east of UTC.
func hour(h float64) time.Time {
	return time.Date(2027, 3, 10, 0, 0, 0, 0, time.FixedZone("", 2*3600)).Add(time.Duration(h * float64(time.Hour)))
}

func TestNextRun(t *testing.T) {
	saved := func(h float64) mailrepo.Entry { return mailrepo.Entry{Index: "i", Saved: hour(h)} }
	failed := mailrepo.Entry{Index: "i", Saved: hour(-23), Failure: "down"}
	run := func(from, to float64, accounts ...mailrepo.Entry) mailrepo.Run {
		return mailrepo.Run{Time: hour(from), Finished: hour(to), Accounts: accounts}
	}

	for name, c := range map[string]struct {
		every     time.Duration
		run       mailrepo.Run
		now, want float64
	}{
		"before the start":            {day, run(-23, -22, saved(-23)), 0.5, 1},
		"at the start":                {day, run(-23, -22, saved(-23)), 1, 1},
		"done for today":              {day, run(1, 2, saved(1.5)), 3, 25},
		"the node was down":           {day, run(-71, -70, saved(-71)), 9, 1},
		"every six hours":             {6 * time.Hour, run(7, 8, saved(7)), 9, 13},
		"interrupted":                 {day, mailrepo.Run{Time: hour(1), Accounts: []mailrepo.Entry{saved(1)}}, 5, 1},
		"one user is no full run":     {day, run(1.5, 1.5, saved(1.5), saved(-23)), 1.5, 2},
		"a new user waits":            {day, run(9, 9, saved(1), mailrepo.Entry{}), 10, 25},
		"the first retry":             {day, run(1, 1, failed), 1, 1 + 5.0/60},
		"the delay doubles":           {day, run(3, 3, failed), 3, 5},
		"the delay is limited":        {day, run(13, 13, failed), 13, 17},
		"no retry after the next run": {day, run(24, 24, failed), 24, 25},
		"the clock was ahead":         {day, run(900, 900, failed), 2, 1},
	} {
		cfg := config.MailBackup{Every: config.Duration{Duration: c.every}, Start: "01:00"}
		if got := due(cfg, hour(c.now), savedUpTo(&c.run), c.run.Finished); got.Sub(hour(c.want)).Abs() > time.Millisecond {
			t.Errorf("%s: got %v, want %v", name, got, hour(c.want))
		}
	}
}

func TestLostMapSuspendsRuns(t *testing.T) {
	run := &mailrepo.Run{Accounts: []mailrepo.Entry{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "d"}}}
	for inMap, suspended := range map[string]bool{"abcd": false, "ab": false, "a": true, "": true} {
		if err := checkMap(run, func(n mbox.Name) bool { return strings.Contains(inMap, string(n)) }); (err != nil) != suspended {
			t.Errorf("with %q in the map: %v", inMap, err)
		}
	}
}

func TestUnsavedAccountAges(t *testing.T) {
	var list []admin.MailBackupResult
	for _, at := range []float64{1, 25, 49} {
		list = results(&mailrepo.Run{Time: hour(at), Accounts: []mailrepo.Entry{
			{Name: "user.a", Backend: "be1", Index: "i", Saved: hour(at)}, {Name: "user.b", Backend: "be1", Failure: "corrupt"}}}, list)
	}

	want := admin.MailBackupResult{Backend: "be1", Accounts: 1, Oldest: hour(1).UTC(), Incomplete: 1, Example: "user.b: corrupt"}
	if !slices.Equal(list, []admin.MailBackupResult{want}) {
		t.Errorf("got %+v", list)
	}
}

// testView has mailboxes on be1 and be2. be1r is the replica of be1.
func testView(t *testing.T) *fsm.View {
	commands := []fsm.Command{fsm.SetClusterVersion{Version: fsm.Version8},
		fsm.PutBackend{Backend: fsm.Backend{Name: "be1"}}, fsm.PutBackend{Backend: fsm.Backend{Name: "be2"}},
		fsm.PutBackend{Backend: fsm.Backend{Name: "be1r", ReplicaOf: "be1"}}}
	for _, id := range []string{"c1", "c2"} {
		commands = append(commands, fsm.RegisterNode{Node: fsm.Node{ID: id, Role: fsm.RoleCoordinator, Address: id + ":1", State: fsm.NodeActive, MinCluster: 1, MaxCluster: fsm.Version8}})
	}
	for _, server := range []mbox.Server{"be1", "be2"} {
		commands = append(commands, fsm.MailboxWrite{Kind: mbox.Activate, Name: "user." + mbox.Name(server), Location: mbox.At(server, "p"), By: mbox.Session{ID: "s"}})
	}

	m := fsm.New()
	for i, c := range commands {
		applied, err := m.Apply(uint64(i+1), fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}}))
		if err != nil || applied.Results[0].Refusal != 0 {
			t.Fatalf("%+v: %+v, %v", c, applied, err)
		}
	}
	return m.View()
}

func TestFindings(t *testing.T) {
	v := testView(t)
	for name, c := range map[string]struct {
		change func(b *admin.MailBackup, s *admin.Status)
		want   string
	}{
		"all is well":                   {func(*admin.MailBackup, *admin.Status) {}, ""},
		"unconfigured":                  {func(_ *admin.MailBackup, s *admin.Status) { s.Nodes[0].MailBackups = nil }, "notice unconfigured "},
		"one run is missed":             {func(b *admin.MailBackup, _ *admin.Status) { b.Results[0].Oldest = hour(-47) }, ""},
		"late":                          {func(b *admin.MailBackup, _ *admin.Status) { b.Results[0].Oldest = hour(-49) }, "problem late be1"},
		"never run":                     {func(b *admin.MailBackup, _ *admin.Status) { b.Results, b.Run = nil, time.Time{} }, "problem late be1, problem late be2"},
		"new backend":                   {func(b *admin.MailBackup, _ *admin.Status) { b.Results = b.Results[:1] }, ""},
		"incomplete":                    {func(b *admin.MailBackup, _ *admin.Status) { b.Results[1].Incomplete = 1 }, "problem incomplete be2"},
		"corrupt":                       {func(b *admin.MailBackup, _ *admin.Status) { b.Corrupt = 1 }, "problem corrupt c2"},
		"failing":                       {func(b *admin.MailBackup, _ *admin.Status) { b.Error = "disk full" }, "problem failing c2"},
		"unversioned":                   {func(b *admin.MailBackup, _ *admin.Status) { b.Unversioned = true }, "notice unversioned c2"},
		"node down":                     {func(_ *admin.MailBackup, s *admin.Status) { s.Nodes[1].Error = "timeout" }, "problem down c2"},
		"node removed":                  {func(_ *admin.MailBackup, s *admin.Status) { s.Nodes = s.Nodes[:1] }, "problem down c2"},
		"a replica stands for its pair": {func(b *admin.MailBackup, _ *admin.Status) { b.Backends = []string{"be1r"} }, "problem uncovered be2"},
		"late before a switchover": {func(b *admin.MailBackup, _ *admin.Status) {
			b.Results[0] = admin.MailBackupResult{Backend: "be1r", Oldest: hour(-49)}
		}, "problem late be1"},
		"another node lists the late backend": {func(b *admin.MailBackup, s *admin.Status) {
			b.Results[0].Oldest = hour(-49)
			s.Nodes[0].MailBackups = append(s.Nodes[0].MailBackups, admin.MailBackup{Node: "c1", Backends: []string{"be1"}, Every: day, Since: hour(0)})
		}, ""},
		"a frontend's word does not count": {func(_ *admin.MailBackup, s *admin.Status) {
			s.Nodes = append(s.Nodes, admin.NodeStatus{ID: "f1", Role: "frontend", MailBackups: []admin.MailBackup{{Node: "f1", Corrupt: 1}}})
		}, ""},
	} {
		known := []admin.MailBackup{{Node: "c2", Every: day, Since: hour(-900), Run: hour(-1),
			Results: []admin.MailBackupResult{{Backend: "be1", Oldest: hour(-1)}, {Backend: "be2", Oldest: hour(-1)}}}}
		status := admin.Status{Leader: "c1", Nodes: []admin.NodeStatus{{ID: "c1", Role: "coordinator", MailBackups: known}, {ID: "c2", Role: "coordinator"}}}
		c.change(&known[0], &status)

		var got []string
		for _, f := range findings(v, status, hour(0)) {
			got = append(got, f.Level+" "+f.Verdict+" "+f.Subject)
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g gate
		g.changed.L = &g.mu
		endless := func(kind access) chan error {
			ended := make(chan error, 1)
			go func() {
				ended <- g.hold(t.Context(), kind, func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
			}()
			synctest.Wait()
			return ended
		}

		sweep := endless(sweeping)
		done := g.read()
		if first, second := <-sweep, <-endless(sweeping); !errors.Is(first, errInterrupted) || !errors.Is(second, errInterrupted) {
			t.Errorf("sweeps with a reader: %v, %v", first, second)
		}
		done()

		// The queued run must not get in before the urgent writer, which would then wait forever.
		run, queued := endless(saving), endless(saving)
		g.read()()
		if err := g.hold(t.Context(), urgent, func(context.Context) error { return nil }); err != nil || !errors.Is(<-run, errInterrupted) {
			t.Errorf("the urgent writer: %v", err)
		}
		if synctest.Wait(); g.holder != saving || len(queued) > 0 {
			t.Error("the queued run has not begun")
		}
	})
}
