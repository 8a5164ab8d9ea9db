package daemon

import (
	"testing"

	"murder/cluster/admin"
	"murder/cluster/backends"
	clusterservice "murder/cluster/service"
	"murder/cluster/users/sessions"
	"murder/fsm"
	"murder/internal/config"
)

// An operator writes a name as people do.
func TestSessionsOfUser(t *testing.T) {
	d := &daemon{cfg: &config.Config{}}
	d.cfg.Node.DataDir = t.TempDir()
	d.cfg.Namespace.VirtDomains, d.cfg.Namespace.DefaultDomain = true, "example.net"
	d.cfg.Namespace.LowerUsers = true // the default
	h := &clusterservice.Host{State: fsm.New().View, Member: func() bool { return false }}
	d.registerServices(h, backends.New(h, nil, nil))
	d.sessions.Add(sessions.Server{List: func() []admin.Session { return []admin.Session{{User: "karla"}} }})
	for name, want := range map[string]int{"": 1, "karla": 1, "Karla@Example.net": 1, "uwe": 0, "karla@example.org": 0, "kar/la": 0} {
		if got, err := d.sessions.List(t.Context(), name); err != nil || len(got.Sessions) != want {
			t.Errorf("%q: %d sessions (%v), want %d", name, len(got.Sessions), err, want)
		}
	}
}
