package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/migration"
	"murder/internal/mbox"
	"murder/mupdate/migrate"
	"murder/test/kit/oldmaster"
)

// The whole way over the wire, there and back, beside a master that dies of what Cyrus's dies of.
func TestMigrationOverTheWire(t *testing.T) {
	t.Parallel()
	old, err := oldmaster.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(old.Close)
	m := &murderRig{rig: newRig(t)}
	connect := func(password string) *migration.Config {
		c := migrate.New(migrate.Config{Address: old.Addr(), User: oldmaster.User, Password: password, AllowPlaintext: true})
		t.Cleanup(c.Close)
		return &migration.Config{Master: old.Addr(), Old: c, Patience: longEnough, Quiet: time.Nanosecond}
	}
	wrong := connect("wrong")
	m.configure = func(c *Config) { c.Migration = wrong }
	m.grow(1, 0)
	if _, err := m.plan(admin.MigrateFollow, admin.MigrationRequest{}); err == nil || !strings.Contains(err.Error(), "refuses the login") {
		t.Errorf("with a wrong password: %v", err)
	}
	cfg := m.cfgs["c1"]
	m.kill("c1")
	m.configure = func(c *Config) { c.Migration = connect(oldmaster.Password) }
	c1 := m.open(cfg)
	old.Set(mbox.Entry{Name: "user.a", Location: "b1!default", ACL: "a\tlrs\t", State: mbox.Active})
	m.follow()
	mustHave(t, c1, "user.a")
	unknown := make([]mbox.Write, 200)
	for i := range unknown {
		unknown[i] = mbox.Write{Kind: mbox.Delete, Name: mbox.Name(fmt.Sprintf("user.never%d", i)), By: by("b1", "s")}
	}
	for _, phase := range []string{admin.MigrateTakeover, admin.MigrateRollback} {
		write(t, c1, unknown...)
		write(t, c1, at("user."+phase, "b1!default"))
		if e := old.Get(mbox.Name("user." + phase)); e.State != mbox.Active {
			t.Errorf("before the %s the old master has %+v", phase, e)
		}
		m.change(phase, admin.MigrationRequest{})
	}
	m.equal()
	if n := old.Counts().Crashes; n > 0 {
		t.Errorf("the old master died %d times", n)
	}
	old.Stop()
	m.eventually("the stream is broken", func() bool { return m.status().Stream == admin.StreamBroken })
	if err := old.Restart(); err != nil {
		t.Fatal(err)
	}
	m.following()
	m.equal()
}
