package daemon

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/config"
	"murder/internal/limit"
)

// A name of the configuration means whoever logs in by it, however both are written.
func TestNamesOfConfiguration(t *testing.T) {
	d := &daemon{cfg: &config.Config{}, log: slog.New(slog.DiscardHandler), reg: prometheus.NewRegistry()}
	d.cfg.Users.File = filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(d.cfg.Users.File, []byte("POSTmaster:{PLAIN}x\nwebmail:{PLAIN}x\nkarla:{PLAIN}x:Helpdesk\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	d.cfg.Namespace.VirtDomains, d.cfg.Namespace.DefaultDomain = true, "example.net"
	d.cfg.Namespace.LowerUsers = true // the default
	d.cfg.Users.Admins, d.cfg.Users.Proxies = []string{"Postmaster@example.net", "group:Helpdesk"}, []string{"WebMail"}
	if err := d.openSecrets(); err != nil {
		t.Fatal(err)
	}
	clients, err := d.mechanisms()
	if err != nil {
		t.Fatal(err)
	}
	local := auth.Conn{Protocol: "imap", Peer: netip.MustParseAddrPort("127.0.0.1:1")}
	for login, want := range map[string]auth.Account{"postmaster%Example.net ": {Name: "postmaster", Admin: true}, "webmail": {Name: "webmail", Proxy: true}, "karla": {Name: "karla", Admin: true}} {
		if a, err := clients.Password(t.Context(), login, "x", local); err != nil || a.Name != want.Name || a.Admin != want.Admin || a.Proxy != want.Proxy {
			t.Errorf("%q: %+v %v", login, a, err)
		}
	}
	d.cfg.MUPDATE.Identities = map[string]config.Identity{"Backend7": {Role: "backend", Password: "x"}}
	err = d.identities.load(&d.cfg.MUPDATE)
	m := d.mupdateMechanisms(d.users.failures)
	if err != nil {
		t.Fatal(err)
	}
	if a, err := m.Password(t.Context(), "BACKEND7", "x", local); err != nil || a.Name != "Backend7" {
		t.Errorf("%+v %v", a, err)
	}
}

// Cyrus's mupdate_username beside mupdate_authname: every identity may name another one if that is
// allowed, and nobody becomes an administrator by it.
func TestMUPDATEProxy(t *testing.T) {
	for _, c := range []struct {
		allow bool
		authz string
		want  bool
	}{{true, "be1", true}, {true, "root", false}, {false, "be1", false}, {false, "murder", true}, {false, "", true}} {
		d := &daemon{cfg: &config.Config{}, log: slog.New(slog.DiscardHandler), reg: prometheus.NewRegistry(),
			users: &users{failures: limit.NewFailures(100, time.Second, 10)}}
		d.cfg.MUPDATE.AllowProxy, d.cfg.MUPDATE.Mechs = c.allow, []string{"PLAIN"}
		d.cfg.MUPDATE.Identities = map[string]config.Identity{
			"murder": {Role: "backend", Password: "secret"}, "root": {Role: "admin", Password: "other"},
		}
		d.identities.proxy, d.identities.state = c.allow, fsm.New().View
		err := d.identities.load(&d.cfg.MUPDATE)
		m := d.mupdateMechanisms(d.users.failures)
		if err != nil {
			t.Fatal(err)
		}
		x, err := m.Start(t.Context(), auth.Plain, auth.Conn{Protocol: "mupdate", Peer: netip.MustParseAddrPort("127.0.0.1:1")})
		if err != nil {
			t.Fatal(err)
		}
		_, done, err := x.Next([]byte(c.authz + "\x00murder\x00secret"))
		if ok := done && err == nil; ok != c.want {
			t.Errorf("allow_proxy %v, acting as %q: %v, want %v: %v", c.allow, c.authz, ok, c.want, err)
		} else if ok && (x.Result().Authc != "murder" || c.authz != "" && x.Result().Authz != c.authz) {
			t.Errorf("acting as %q: %+v", c.authz, x.Result())
		}
	}
}
