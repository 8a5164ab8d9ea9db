package daemon

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/config"
)

func TestCheckNewDefaults(t *testing.T) {
	const explicit = "[users]\nadmin_scope = \"domain\"\n[users.oidc.sso]\nname = \"email\"\n[socketmap]\ndomains = []\n"
	for name, test := range map[string]struct {
		version uint32
		file    string
		fails   bool
	}{
		"upgrading":    {fsm.Version7, "", true},
		"keys are set": {fsm.Version7, explicit, false},
		"finalized":    {fsm.Version8, "", false},
	} {
		c := &config.Config{}
		c.Node.Role, c.Namespace.VirtDomains, c.Socketmap.Listen = config.Frontend, true, []string{"127.0.0.1:7404"}
		c.Users.OIDC = map[string]config.OIDC{"sso": {}}
		c.Admin.Socket = serveStatus(t, admin.Status{ClusterID: "x", Version: test.version, Nodes: []admin.NodeStatus{
			{Findings: []admin.Finding{{Diagnosis: admin.Diagnose("no-domains", "")}}}}})
		file := filepath.Join(t.TempDir(), "murderd.toml")
		if err := os.WriteFile(file, []byte(test.file), 0o600); err != nil {
			t.Fatal(err)
		}

		err := checkNewDefaults(t.Context(), c, file)
		for _, key := range []string{"socketmap.domains", "users.admin_scope", "users.oidc.sso.name"} {
			if named := err != nil && strings.Contains(err.Error(), "\n"+key+": "); named != test.fails {
				t.Errorf("%s: %s is named: %t (%v)", name, key, named, err)
			}
		}
	}
}

// serveStatus returns the socket of a node that responds with a status.
func serveStatus(t *testing.T, status admin.Status) string {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	server := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(status) })}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return l.Addr().String()
}
