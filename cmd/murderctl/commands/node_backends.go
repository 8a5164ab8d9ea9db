package commands

import (
	"context"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backends/grants"
	"murder/cmd/murderctl/output"
	"murder/internal/mbox"
)

func newNodeBackends(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "backends AGENT [BACKEND...]", Short: "Show or set the backends for which an agent may write",
		Args: cobra.MinimumNArgs(1),
		Long: "An agent gets its backend automatically when Cyrus logs in there with a MUPDATE password that the\n" +
			"coordinators know. For any other login, name the servers on a coordinator. They replace the list,\n" +
			"and '*' means all.",
		Example: "  murderctl node backends be1\n" +
			"  murderctl node backends be1 be1.example.org",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				grant, err := agentBackends(ctx, client, args[0], args[1:])
				if err != nil {
					return err
				}

				t := output.Table{Head: []string{"BACKEND"}}
				for _, server := range grant.Backends {
					t.Row(string(server))
				}
				if len(grant.Backends) == 0 {
					t.Foot = "none yet: the agent gets its backend at Cyrus's next MUPDATE login"
				}
				return c.show(cmd, grant, t)
			})
		},
	}
}

// agentBackends returns an agent's backends, after replacing them if any servers are given.
func agentBackends(ctx context.Context, client *admin.Client, agent string, servers []string) (grants.Grant, error) {
	if len(servers) == 0 {
		return grants.Get.With("node", agent).Do(ctx, client)
	}

	want := grants.Grant{Node: agent}
	for _, server := range servers {
		want.Backends = append(want.Backends, mbox.Server(server))
	}
	return grants.Set.Call(ctx, client, want)
}
