package cluster

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/migration"
	"murder/internal/mbox"
)

// murderRig is a cluster beside an old master.
type murderRig struct {
	*rig
	old *oldMaster
}

// startMurder lets answers wait for the old master as long as it takes, and does not wait for backends to be quiet.
func startMurder(t testing.TB, coordinators, learners int, adjust ...func(*migration.Config)) *murderRig {
	t.Helper()
	m := &murderRig{newRig(t), newOldMaster(t)}
	m.configure = func(c *Config) {
		if c.Role.Member() == Coordinator {
			c.Migration = &migration.Config{Master: "old.example:3905", Old: &oldClient{m.old}, Patience: longEnough, Quiet: time.Nanosecond}
			for _, f := range adjust {
				f(c.Migration)
			}
		}
	}
	m.grow(coordinators, learners)
	return m
}

// plan asks what a change of phase would do.
func (m *murderRig) plan(do string, req admin.MigrationRequest) (admin.MigrationAnswer, error) {
	for id, n := range m.nodes {
		if id[0] == 'c' { // any of them
			return Migrator(n).Migrate(testContext(m.t), do, req)
		}
	}
	panic("no coordinator")
}

// change changes the phase. On a machine that does much else the time for which writes may wait can be too short, and the
// leader can change: the command is repeated.
func (m *murderRig) change(do string, req admin.MigrationRequest) (p admin.MigrationAnswer) {
	m.t.Helper()
	var err error
	for end := time.Now().Add(longEnough); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		req.Apply = false
		if p, err = m.plan(do, req); err == nil && !p.Applied {
			req.Apply, req.Index = true, p.Index
			p, err = m.plan(do, req)
		}
		if err == nil && p.Applied {
			return p
		}
	}
	m.t.Fatalf("%s: %+v, %v", do, p, err)
	return p
}

func (m *murderRig) status() admin.MigrationStatus {
	m.t.Helper()
	s, err := Migrator(m.waitLeader()).Migration(testContext(m.t))
	if err != nil {
		m.t.Fatal(err)
	}
	return s
}

func (m *murderRig) follow() {
	m.t.Helper()
	m.change(admin.MigrateFollow, admin.MigrationRequest{})
	m.following()
}

func (m *murderRig) following() {
	m.t.Helper()
	m.eventually("the old master is followed", func() bool { return m.status().Stream == admin.StreamFollowing })
}

// equal waits until both maps are the same.
func (m *murderRig) equal() {
	m.t.Helper()
	var d admin.MigrationDifferences
	defer func() {
		if d.Differ > 0 {
			m.t.Logf("%+v, %+v", m.status(), d)
		}
	}()
	m.eventually("both maps are equal", func() bool {
		l := m.waitLeader()
		if _, err := l.Barrier(testContext(m.t)); err != nil {
			return false
		}
		var err error
		d, err = Migrator(l).MigrationDifferences(testContext(m.t))
		return err == nil && d.Differ == 0
	})
	m.equalDigests()
}

func at(name, location string) mbox.Write {
	w := act(name, location, "s-"+name)
	return w
}

func TestMigration(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 1, 1, func(c *migration.Config) { c.Quiet = longEnough })
	for i := range 1000 {
		m.old.write(at(fmt.Sprintf("user.u%d", i), "b1!default"))
	}
	m.old.write(mbox.Write{Kind: mbox.Reserve, Name: "user.moving", Location: "b1!default"})
	m.follow()
	m.equal()
	f1 := m.nodes["f1"]
	if e, _ := f1.View().Get("user.moving"); !e.Transfer {
		t.Errorf("what was reserved before is %+v", e)
	}

	// A write through us, and one beside us, are here when they have been answered.
	write(t, f1, at("user.new", "b1!default"))
	mustHave(t, f1, "user.new")
	if m.old.get("user.new").State != mbox.Active {
		t.Fatal("the master was not asked")
	}
	m.old.write(at("user.direct", "b2!default"))
	if _, err := f1.Barrier(testContext(t)); err != nil {
		t.Fatal(err)
	}
	mustHave(t, f1, "user.direct")
	if v := f1.State(); !v.Approved("b1") || v.Approved("b2") {
		t.Errorf("only the servers of the import are inherited, not %v", v.Inherited())
	}
	if v := write(t, f1, mbox.Write{Kind: mbox.Reserve, Name: "user.new", Location: "b2!default"}); v[0].Outcome != mbox.Exists {
		t.Errorf("the master's refusal became %+v", v)
	}
	write(t, f1, mbox.Write{Kind: mbox.Delete, Name: "user.never"}, mbox.Write{Kind: mbox.Delete, Name: "user.u7"})
	if _, ok := f1.View().Get("user.u7"); ok {
		t.Error("a deleted name is still here")
	}
	s := m.status()
	if s.OldRows != 1001 {
		t.Errorf("the last dump had %d rows", s.OldRows)
	}
	if len(s.Backends) != 2 || s.Backends[0].Direct.Count != 0 || s.Backends[0].Through.Count == 0 || s.Backends[1].Direct.Count != 1 {
		t.Errorf("backends: %+v", s.Backends)
	}

	// While a backend writes directly, the master goes on deciding.
	p, err := m.plan(admin.MigrateTakeover, admin.MigrationRequest{Apply: true, Index: s.Index})
	if err != nil || p.Applied || !slices.ContainsFunc(p.Obstacles, func(o admin.Obstacle) bool { return o.Subject == "b2" }) {
		t.Fatalf("takeover: %+v, %v", p, err)
	}
	m.equal()
}

// Whoever has given up a migration can begin another, although the old master has told something until the end.
func TestFollowAgain(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 1, 0)
	m.follow()
	ended := make(chan struct{})
	var backend sync.WaitGroup
	backend.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-ended:
				return
			default:
				m.old.write(at("user.u", fmt.Sprintf("b1!p%d", i)))
			}
		}
	})
	m.eventually("the backend writes", func() bool { return m.old.get("user.u").State == mbox.Active })
	m.change(admin.MigrateAbort, admin.MigrationRequest{})
	close(ended)
	backend.Wait()
	m.follow()
	m.equal()
}

func TestTakeoverAndBack(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 3, 1)
	m.old.write(at("user.a", "b1!default"))
	m.follow()
	f1 := m.nodes["f1"]
	for i := range 20 {
		a := m.change(admin.MigrateTakeover, admin.MigrationRequest{By: "jane"})
		if a.Status.Phase != admin.PhaseLead {
			t.Fatalf("%+v", a)
		}
		name := fmt.Sprintf("user.n%d", i)
		write(t, f1, at(name, "b1!default"))
		if m.old.get(name).State != mbox.Active {
			t.Fatalf("%s was answered before the old master had it", name)
		}
		if v := write(t, f1, at("user.a", "b2!default")); v[0].Outcome != mbox.Conflict {
			t.Fatalf("the master decides still: %+v", v)
		}
		m.change(admin.MigrateRollback, admin.MigrationRequest{})
		write(t, f1, at("user.back", "b1!default"), mbox.Write{Kind: mbox.Delete, Name: "user.back", By: by("b1", "s-user.back")})
	}
	m.equal()
	if p, err := m.plan(admin.MigrateRollback, admin.MigrationRequest{}); err != nil || !p.Applied || !strings.Contains(p.Plan[0], "already") {
		t.Errorf("repeated: %+v, %v", p, err)
	}
}

// Whoever leads goes on from the setting: in both phases, with and without the old master.
func TestMigrationOutlivesLeaders(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 3, 1)
	m.old.write(at("user.a", "b1!default"))
	m.follow()
	f1 := m.nodes["f1"]
	again := func(step string) {
		t.Helper()
		cfg := m.cfgs[m.waitLeader().cfg.NodeID]
		m.kill(cfg.NodeID)
		write(t, f1, at("user."+step, "b1!default"))
		m.open(cfg)
		m.waitVoters(3)
	}
	again("follow")
	m.following()
	m.equal()
	mustHave(t, f1, "user.follow")
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	again("lead")
	mustHave(t, f1, "user.lead")
	m.equal()

	// The old master is away while the next leader comes: what it has missed it gets when it is back.
	m.old.die()
	write(t, f1, at("user.missed", "b1!default"), mbox.Write{Kind: mbox.Delete, Name: "user.a", By: by("b1", "s")})
	again("both")
	mustHave(t, f1, "user.both")
	if p, err := m.plan(admin.MigrateRollback, admin.MigrationRequest{}); err != nil || len(p.Obstacles) == 0 || !strings.Contains(p.Obstacles[0].Next, "start the old master") {
		t.Errorf("rollback to a dead master: %+v, %v", p, err)
	}
	m.old.recover()
	m.equal()
	if m.old.get("user.missed").State != mbox.Active || m.old.get("user.a").State != mbox.Absent {
		t.Error("the old master was not told")
	}
	m.change(admin.MigrateRollback, admin.MigrationRequest{})
	m.equal()
	if s := m.status(); s.Phase != admin.PhaseFollow {
		t.Errorf("%+v", s)
	}
}

// The old master dies while it decides: an operator says so, and nothing acknowledged is missing.
func TestOldIsGone(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 1, 0)
	m.follow()
	c1 := m.nodes["c1"]
	write(t, c1, at("user.a", "b1!default"))
	if p, err := m.plan(admin.MigrateTakeover, admin.MigrationRequest{OldIsGone: true}); err != nil || len(p.Obstacles) != 1 {
		t.Errorf("gone, but alive: %+v, %v", p, err)
	}
	m.old.die()
	m.eventually("the stream is broken", func() bool { return m.status().Stream == admin.StreamBroken })
	if p, err := m.plan(admin.MigrateTakeover, admin.MigrationRequest{}); err != nil || len(p.Obstacles) != 1 || !strings.Contains(p.Obstacles[0].Next, "--old-is-gone") {
		t.Errorf("takeover without the old master: %+v, %v", p, err)
	}
	m.eventually("doctor and health say so", func() bool {
		return slices.ContainsFunc(c1.Findings(testContext(t)), func(f admin.Finding) bool { return strings.Contains(f.Next, "--old-is-gone") }) &&
			slices.ContainsFunc(c1.Healthy(testContext(t)).Checks, func(c admin.Check) bool { return c.Name == "migration" && !c.OK })
	})
	if err := c1.Backup(testContext(t), io.Discard); err != nil {
		t.Error(err)
	}
	m.change(admin.MigrateTakeover, admin.MigrationRequest{OldIsGone: true})
	write(t, c1, at("user.b", "b1!default"))
	mustHave(t, c1, "user.a")
	m.old.recover()
	m.equal()
}

// While the master hangs nothing is invented, and nobody waits long.
func TestOldHangs(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 1, 0, func(c *migration.Config) { c.Patience = 10 * time.Millisecond })
	m.follow()
	c1 := m.nodes["c1"]
	write(t, c1, at("user.a", "b1!default"))
	m.old.hang()
	ctx := testContext(t)
	if v, err := c1.Write(ctx, []mbox.Write{at("user.b", "b1!default")}); !errors.Is(err, mbox.ErrUnknownOutcome) || ctx.Err() != nil {
		t.Errorf("%+v, %v, %v", v, err, ctx.Err())
	}
	m.eventually("status and doctor say so", func() bool {
		return strings.Contains(m.status().Problem, "has not responded for") &&
			slices.ContainsFunc(c1.Findings(ctx), func(f admin.Finding) bool { return f.Level == admin.LevelProblem && f.Kind == "migration" })
	})
	m.old.recover()
	m.equal()
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	m.old.hang()
	for i := range 20 {
		write(t, c1, at(fmt.Sprintf("user.h%d", i), "b1!default"))
	}
	if s := m.status(); s.Owed == 0 {
		t.Errorf("nothing is owed: %+v", s)
	}
	m.old.recover()
	m.equal()
}

// What backends send to the old master itself while this cluster decides is judged like any other claim.
func TestDirectWritesInLead(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 1, 0)
	m.follow()
	c1 := m.nodes["c1"]
	write(t, c1, at("user.a", "b1!default"), at("user.gone", "b1!default"))
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	m.old.write(at("user.b", "b2!default"), at("user.a", "b2!default"), mbox.Write{Kind: mbox.Delete, Name: "user.gone"})
	m.equal()
	m.eventually("the direct writes are judged", func() bool {
		a, _ := c1.View().Get("user.a")
		b, _ := c1.View().Get("user.b")
		_, there := c1.View().Get("user.gone")
		return !there && b.Location == "b2!default" && a.Location == "b1!default" && m.old.get("user.a").Location == "b1!default" && len(c1.Conflicts()) == 1
	})
	s := m.status()
	if len(s.Backends) != 2 || s.Backends[1].Direct.Count != 2 || s.Backends[1].Refused.Count != 1 || s.Backends[0].Direct.Count != 1 {
		t.Errorf("%+v", s.Backends)
	}

	// One name, created and deleted by two backends in turn: each change is told once, and no echo is taken for a stranger.
	before := m.old.writesOf("user.x")
	for i := range 200 {
		server := fmt.Sprintf("b%d", 1+i%2)
		write(t, c1, at("user.x", server+"!default"))
		write(t, c1, mbox.Write{Kind: mbox.Delete, Name: "user.x", By: by(server, "s-user.x")})
	}
	m.equal()
	if n := m.old.writesOf("user.x") - before; n > 400 {
		t.Errorf("400 changes were told in %d writes", n)
	}
	after := m.status()
	for i := range after.Backends {
		if after.Backends[i].Direct.Count != s.Backends[i].Direct.Count {
			t.Errorf("echoes were counted as direct: %+v", after.Backends[i])
		}
	}
}

// The end is not declared while a backend writes to the old master itself, also by a leader that has not seen it.
func TestDirectWriterBeforeTheEnd(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 3, 0)
	m.follow()
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	m.old.write(at("user.b", "b2!default"))
	m.equal()
	former := m.waitLeader()
	m.moveLead()
	m.eventually("the next leader names the backend", func() bool {
		p, err := m.plan(admin.MigrateFinalize, admin.MigrationRequest{})
		return err == nil && p.Status.Leader != former.cfg.NodeID && slices.ContainsFunc(p.Obstacles, func(o admin.Obstacle) bool {
			return o.Level == admin.ObstacleWait && o.Subject == "b2"
		})
	})
}

// While this cluster had no majority the site has worked with the old master alone. Its map is not touched before an
// operator has said whose counts.
func TestOldHasWorkedAlone(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 1, 0)
	m.follow()
	c1 := m.nodes["c1"]
	write(t, c1, at("user.gone", "b1!default"), at("user.moved", "b1!default"), at("user.kept", "b1!default"))
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	write(t, c1, at("user.late", "b1!default"))
	alone := func(changes ...mbox.Write) {
		t.Helper()
		m.kill("c1")
		m.old.write(changes...)
		c1 = m.open(m.cfgs["c1"])
		m.following()
	}
	untouched := func(want map[string]mbox.Location) {
		t.Helper()
		for name, location := range want {
			if e := m.old.get(name); e.Location != location {
				t.Errorf("%s at the old master is %+v, not at %q", name, e, location)
			}
		}
	}
	alone(mbox.Write{Kind: mbox.Delete, Name: "user.gone"}, mbox.Write{Kind: mbox.Delete, Name: "user.late"}, at("user.moved", "b2!default"), at("user.new", "b2!default"))
	want := map[string]mbox.Location{"user.gone": "", "user.late": "", "user.moved": "b2!default", "user.new": "b2!default", "user.kept": "b1!default"}
	write(t, c1, at("user.since", "b1!default")) // this one it is told
	if m.old.get("user.since").State != mbox.Active {
		t.Error("the old master is not kept current")
	}
	untouched(want)
	for _, do := range []string{admin.MigrateRollback, admin.MigrateFinalize} {
		if p, err := m.plan(do, admin.MigrationRequest{}); err != nil || !slices.ContainsFunc(p.Obstacles, func(o admin.Obstacle) bool { return strings.Contains(o.Next, "--accept-old") }) {
			t.Errorf("%s without a decision: %+v, %v", do, p, err)
		}
	}
	alone() // the next leader knows, too
	m.change(admin.MigrateRollback, admin.MigrationRequest{AcceptOld: true})
	m.following()
	m.equal()
	untouched(want)

	// The other decision: it has lost what it lacks.
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	alone(mbox.Write{Kind: mbox.Delete, Name: "user.kept"})
	untouched(map[string]mbox.Location{"user.kept": ""})
	if p, err := m.plan(admin.MigrateTakeover, admin.MigrationRequest{}); err != nil || p.Applied {
		t.Fatalf("%+v, %v", p, err)
	} else if p, err = m.plan(admin.MigrateTakeover, admin.MigrationRequest{Apply: true, Index: p.Index}); err != nil || !p.Applied {
		t.Fatalf("%+v, %v", p, err)
	}
	m.equal()
	untouched(map[string]mbox.Location{"user.kept": "b1!default"})
}
