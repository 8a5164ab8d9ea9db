package daemon

import (
	"bytes"
	"io"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"murder/cluster/admin"
)

func TestAdminAPIPagesAreCurrent(t *testing.T) {
	for name, write := range map[string]func(io.Writer, []admin.Route) error{"admin-api.md": admin.WriteReference, "openapi.json": admin.WriteOpenAPI} {
		var b bytes.Buffer
		if err := write(&b, allRoutes()); err != nil {
			t.Fatal(err)
		}
		have, err := os.ReadFile("../../../docs/reference/" + name)
		if err != nil || !bytes.Equal(have, b.Bytes()) {
			t.Errorf("docs/reference/%s differs from the route table: run make docs (%v)", name, err)
		}
	}
}

// Every local user can call these routes, so adding one must be a deliberate decision.
func TestUnauthenticatedRoutes(t *testing.T) {
	want := map[admin.Access][]string{
		admin.AccessPublic: {"/healthz/cluster", "/livez", "/metrics", "/readyz", "/v1/health"},
		admin.AccessGuest:  {"/v1/recipients/{addr}"},
		admin.AccessLocal: {"/v1/backends", "/v1/changes", "/v1/details/{name...}", "/v1/digest", "/v1/findings", "/v1/list",
			"/v1/mailboxes", "/v1/mailboxes/{name...}", "/v1/status"},
		// So must a route for the help desk, which has to call admin.MayChange.
		admin.AccessHelpDesk: {"/v1/mail-backups/restore", "/v1/quota", "/v1/undelete", "/v1/unexpunge", "/v1/users/lock", "/v1/users/unlock"},
	}
	routes := allRoutes()
	admin.NewHandler(routes) // panics on an incomplete or duplicate route
	got := map[admin.Access][]string{}
	for _, r := range routes {
		if r.Method != "GET" && r.Access < admin.AccessHelpDesk {
			t.Errorf("%s %s needs only %s access", r.Method, r.Path, r.Access)
		}
		got[r.Access] = append(got[r.Access], r.Path)
	}
	for level, paths := range want {
		if slices.Sort(got[level]); !slices.Equal(got[level], paths) {
			t.Errorf("%s routes: %q, want %q", level, got[level], paths)
		}
	}
}

func TestSocketCallerIsThePeer(t *testing.T) {
	me, err := user.Current()
	if err != nil || runtime.GOOS != "linux" {
		t.Skip("needs Linux and a user with a name", err)
	}
	ln, err := listenUnix(filepath.Join(t.TempDir(), "s"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("unix", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if c := socketCaller(conn); c.Name != me.Username || c.Access != admin.AccessAdmin {
		t.Errorf("got %+v, want %s with admin access", c, me.Username)
	}
}
