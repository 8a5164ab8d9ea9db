package commands

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
)

func TestResolveWarnsOfFolders(t *testing.T) {
	for name, warns := range map[string]bool{"user.a": true, "user.ab": false} {
		node := answers(t, map[string]string{"GET /v1/status": "{}", "POST /v1/repair": `{"name":"` + name + `"}`,
			"GET /v1/conflicts": `[{"name":"user.a"},{"name":"user.a.Sent"},{"name":"user.a.Sent"},{"name":"user.ab"}]`})
		code, _, stderr := ctlRun(t, "", "--addr", node, "mailbox", "resolve", name, "--holder", "b1", "--yes")
		if code != 0 || strings.Contains(stderr, "leaves") != warns || warns && !strings.Contains(stderr, "1 folder in conflict (user.a.Sent)") {
			t.Errorf("%s: exit %d: %s", name, code, stderr)
		}
	}
}

func TestMigrateStatusShowsTheNextStep(t *testing.T) {
	for fields, want := range map[string]bool{`"phase":"follow"`: true, `"phase":"lead"`: true, `"phase":"final"`: false, `"phase":"follow","problem":"down"`: false} {
		node := answers(t, map[string]string{"GET /v1/migration": `{"leader":"c1",` + fields + `}`})
		if _, stdout, stderr := ctlRun(t, "", "--addr", node, "migrate", "status"); strings.Contains(stdout, "next: ") != want || stderr != "" {
			t.Errorf("%s: %q, %q", fields, stdout, stderr)
		}
	}
}

func TestRemovalOfAStoppedNode(t *testing.T) {
	for role, logins := range map[string]bool{"frontend": true, "agent": false} {
		var stderr strings.Builder
		c, cmd := &ctl{format: "table"}, new(cobra.Command)
		cmd.SetErr(&stderr)
		err := c.showRemoval(t.Context(), cmd, nil, admin.Plan{}, admin.NodeStatus{ID: "n1", Role: role, Error: "timeout"})
		if got := stderr.String(); err != nil || !strings.Contains(got, "not confirmed by n1") || strings.Contains(got, "logins") != logins {
			t.Errorf("%s: %v: %s", role, err, got)
		}
	}
}
