package cluster

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/migration"
	"murder/internal/mbox"
	"murder/mupdate/migrate"
	"murder/test/kit/oldmaster"
	"murder/test/kit/safety"
)

// besideMaster is a cluster beside a master that is asked over the wire.
func besideMaster(t *testing.T, learners int, address, password string, backends ...mbox.Server) *murderRig {
	t.Helper()
	m := &murderRig{rig: newRig(t)}
	m.configure = func(c *Config) {
		if c.Role.Member() != Coordinator {
			return
		}
		old := migrate.New(migrate.Config{Address: address, User: oldmaster.User, Password: password, AllowPlaintext: true})
		t.Cleanup(old.Close)
		c.Migration = &migration.Config{Master: address, Old: old, Patience: longEnough, Quiet: time.Nanosecond}
		c.AuthorizedBackends = backends
	}
	m.grow(1, learners)
	return m
}

func startOldMaster(t *testing.T) *oldmaster.Master {
	t.Helper()
	old, err := oldmaster.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(old.Close)
	return old
}

// One backend has been led over, another has not, and both make the same mailboxes at the same time.
func TestSameNamesAtBothMasters(t *testing.T) {
	t.Parallel()
	old := startOldMaster(t)
	m := besideMaster(t, 1, old.Addr(), oldmaster.Password)
	m.follow()
	f1, direct := m.nodes["f1"], &oldmaster.Backend{Server: "b2", Master: old.Addr}
	through := func(name string) bool {
		make := at(name, "b1!default")
		reserve := make
		reserve.Kind, reserve.ACL = mbox.Reserve, ""
		if v := write(t, f1, reserve); v[0].Outcome != mbox.Done {
			return false
		}
		if v := write(t, f1, make); v[0].Outcome != mbox.Done {
			t.Errorf("%s was reserved, and then refused: %+v", name, v)
		}
		return true
	}
	const names = 100
	var won [2]int
	for i := range names {
		name := fmt.Sprintf("user.n%d", i)
		var wg sync.WaitGroup
		var ours, theirs bool
		wg.Go(func() { ours = through(name) })
		wg.Go(func() {
			err := direct.Create(mbox.Name(name), "a\tlrs\t")
			if theirs = err == nil; !theirs && !oldmaster.Refused(err) {
				t.Errorf("%s: %v", name, err)
			}
		})
		wg.Wait()
		holder := mbox.Server("b1")
		if theirs {
			holder = "b2"
			won[1]++
		} else {
			won[0]++
		}
		if e := old.Get(mbox.Name(name)); ours == theirs || e.State != mbox.Active || e.Location.Server() != holder {
			t.Errorf("%s%s: made through this cluster: %t, directly: %t, and the old master has %+v", safety.If(ours && theirs), name, ours, theirs, e)
		}
	}
	t.Logf("%d were made through this cluster, %d directly", won[0], won[1])
	m.equal()
	if n := m.waitLeader().View().Len(); n != names {
		t.Errorf("%d mailboxes", n)
	}
}

// The leader dies at any step of a change of phase. Then either phase holds, and the command repeated ends well.
func TestLeaderDiesDuringAChange(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 3, 1)
	m.old.write(at("user.a", "b1!default"))
	m.follow()
	f1 := m.nodes["f1"]
	begun := time.Now()
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	m.change(admin.MigrateRollback, admin.MigrationRequest{})
	takes := time.Since(begun) / 2
	const steps = 4
	for i := range steps {
		for _, c := range []struct{ do, from, to string }{
			{admin.MigrateTakeover, admin.PhaseFollow, admin.PhaseLead}, {admin.MigrateRollback, admin.PhaseLead, admin.PhaseFollow},
		} {
			m.following()
			p, err := m.plan(c.do, admin.MigrationRequest{})
			if err != nil {
				t.Fatal(err)
			}
			leader := m.waitLeader()
			id, done := leader.cfg.NodeID, make(chan bool, 1)
			go func() {
				a, err := Migrator(leader).Migrate(testContext(t), c.do, admin.MigrationRequest{Apply: true, Index: p.Index})
				done <- err == nil && a.Applied
			}()
			time.Sleep(takes * time.Duration(i) / steps) // another step each time
			m.kill(id)
			applied := <-done
			phase := m.status().Phase
			t.Logf("%s, its leader killed after %v: phase %s, acknowledged: %t", c.do, takes*time.Duration(i)/steps, phase, applied)
			if phase != c.to && (phase != c.from || applied) {
				t.Errorf("phase %q", phase)
			}
			name := fmt.Sprintf("user.%s%d", c.do, i)
			write(t, f1, at(name, "b1!default"))
			m.open(m.cfgs[id])
			m.waitVoters(3)
			m.change(c.do, admin.MigrationRequest{})
			if m.old.get(name).State != mbox.Active {
				t.Errorf("the old master has no %s", name)
			}
		}
	}
	m.equal()
}

// What is no master, or not the right one, is not followed, and nothing is written here or there.
func TestFollowRefusesWrongMasters(t *testing.T) {
	t.Parallel()
	imap, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { imap.Close() })
	go func() {
		for {
			nc, err := imap.Accept()
			if err != nil {
				return
			}
			fmt.Fprint(nc, "* OK [CAPABILITY IMAP4rev1] backend1 Cyrus IMAP 3.6.1 server ready\r\n")
			nc.Close()
		}
	}()
	for _, c := range []struct {
		name, password, want string
		port                 bool // another service's
		slaveOf              string
	}{
		{name: "wrong password", password: "wrong", want: "refuses the login of murder"},
		{name: "wrong port", port: true, want: "is not a MUPDATE server: check the port"},
		{name: "a slave", slaveOf: "mupdate.example.org", want: "is not a master but follows mupdate.example.org"},
		{name: "another murder", want: "this is the master of another Murder: its mailboxes are on x1, but this cluster's backends are b1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			old := startOldMaster(t)
			old.Set(mbox.Entry{Name: "user.x", Location: "x1!default", ACL: "a\tlrs\t", State: mbox.Active})
			old.FollowAs(c.slaveOf)
			address, password := old.Addr(), oldmaster.Password
			if c.port {
				address = imap.Addr().String()
			}
			if c.password != "" {
				password = c.password
			}
			m := besideMaster(t, 0, address, password, "b1")
			p, err := m.plan(admin.MigrateFollow, admin.MigrationRequest{})
			if err == nil {
				p, err = m.plan(admin.MigrateFollow, admin.MigrationRequest{Apply: true, Index: p.Index})
			}
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%+v, %v, want %q", p, err, c.want)
			}
			c1 := m.nodes["c1"]
			if s := m.status(); s.Phase != admin.PhaseNone || c1.View().Len() != 0 || len(old.Writes()) != 0 {
				t.Errorf("phase %q, %d mailboxes here, written there: %+v", s.Phase, c1.View().Len(), old.Writes())
			}
		})
	}
}

// A master that is followed comes back without its map. Ours stays whole and nothing is changed, until the file is restored or
// an operator says whose map counts.
func TestOldLosesItsMap(t *testing.T) {
	t.Parallel()
	const names = 20
	full := make([]mbox.Entry, names)
	for i := range full {
		full[i] = mbox.Entry{Name: mbox.Name(fmt.Sprintf("user.u%02d", i)), Location: "b1!default", ACL: "a\tlrs\t", State: mbox.Active}
	}
	for _, c := range []struct {
		name   string
		mend   func(m *murderRig, old *oldmaster.Master)
		remain int
	}{
		{"the file is restored", func(_ *murderRig, old *oldmaster.Master) { old.Set(full...) }, names},
		{"this cluster's map counts", func(m *murderRig, _ *oldmaster.Master) {
			m.change(admin.MigrateTakeover, admin.MigrationRequest{OldIsGone: true})
		}, names},
		{"the old master's map counts", func(m *murderRig, _ *oldmaster.Master) {
			m.change(admin.MigrateFollow, admin.MigrationRequest{AllowShrink: true})
		}, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			old := startOldMaster(t)
			old.Set(full...)
			m := besideMaster(t, 0, old.Addr(), oldmaster.Password)
			m.follow()
			m.equal()
			old.Stop()
			old.Empty()
			old.Set(full[0])
			if err := old.Restart(); err != nil {
				t.Fatal(err)
			}
			const said = "19 of this cluster's 20 records are missing at the old master"
			m.eventually("the status says why the map waits", func() bool { return strings.Contains(m.status().Problem, said) })
			c1 := m.nodes["c1"]
			if _, err := c1.Write(testContext(t), []mbox.Write{at("user.new", "b1!default")}); err == nil || !strings.Contains(err.Error(), said) {
				t.Errorf("a write is answered with %v", err)
			}
			if n := c1.View().Len(); n != names {
				t.Errorf(safety.Violation+"%d mailboxes are left of %d", n, names)
			}
			old.Set(full[:names-1]...) // backends push theirs
			m.eventually("the status follows", func() bool { return strings.Contains(m.status().Problem, "1 of this cluster's 20 records") })
			old.Empty()
			old.Set(full[0])
			m.eventually("the status says so again", func() bool { return strings.Contains(m.status().Problem, said) })
			c.mend(m, old)
			m.following()
			m.equal()
			if here, there := c1.View().Len(), len(old.Map()); here != c.remain || there != c.remain {
				t.Errorf("%d mailboxes here and %d at the old master, want %d", here, there, c.remain)
			}
		})
	}
}

// Who accepts the map of a master that has lost it loses ours, unless he says that he knows.
func TestEmptyMapIsNotAccepted(t *testing.T) {
	t.Parallel()
	old := startOldMaster(t)
	old.Set(mbox.Entry{Name: "user.a", Location: "b1!default", ACL: "a\tlrs\t", State: mbox.Active})
	m := besideMaster(t, 0, old.Addr(), oldmaster.Password)
	m.follow()
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	m.equal()
	old.Empty()
	if p, err := m.plan(admin.MigrateRollback, admin.MigrationRequest{AcceptOld: true}); err == nil || !strings.Contains(err.Error(), "1 of this cluster's 1 records") {
		t.Errorf("an empty map is accepted: %+v, %v", p, err)
	}
	m.change(admin.MigrateRollback, admin.MigrationRequest{AcceptOld: true, AllowShrink: true})
	m.following()
	m.equal()
	if n := m.nodes["c1"].View().Len(); n != 0 {
		t.Errorf("%d mailboxes are left", n)
	}
}

// The old master's machine is dead, and nobody hears so: writes that wait for it do not keep an operator from taking over.
func TestTakeoverFromASilentMaster(t *testing.T) {
	t.Parallel()
	old := startOldMaster(t)
	m := besideMaster(t, 0, old.Addr(), oldmaster.Password)
	m.follow()
	c1 := m.nodes["c1"]
	write(t, c1, at("user.before", "b1!default"))
	old.Hang()
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer old.Wake()
	for i := range 20 {
		waiting.Go(func() { _, _ = c1.Write(testContext(t), []mbox.Write{at(fmt.Sprintf("user.w%d", i), "b1!default")}) })
	}
	gone := admin.MigrationRequest{OldIsGone: true}
	p, err := m.plan(admin.MigrateTakeover, gone)
	if err != nil {
		t.Fatal(err)
	}
	gone.Apply, gone.Index = true, p.Index
	if p, err = m.plan(admin.MigrateTakeover, gone); err != nil || !p.Applied {
		t.Fatalf("%+v, %v", p, err)
	}
	write(t, c1, at("user.after", "b1!default"))
	mustHave(t, c1, "user.before")
}
