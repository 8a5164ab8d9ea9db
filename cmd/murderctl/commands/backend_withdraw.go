package commands

import (
	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backends"
)

func newBackendWithdraw(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "withdraw BACKEND", Short: "Stop logging in at a server that was never registered", Args: cobra.ExactArgs(1),
		Long: "Servers that were in use before an upgrade, a migration or a restore get the frontends' password\n" +
			"without being registered. \"murderctl doctor\" lists them. This command ends that for one server, and\n" +
			"closes the connections to it. Its mailboxes stay in the map, and their mail is deferred.\n" +
			"\"murderctl backend add\" puts it back into service.",
		Example: "  murderctl backend withdraw old.example.org --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		request := func(apply bool) (admin.BackendReport, error) {
			req := admin.BackendRemoval{Server: args[0], Apply: apply, By: operatorName()}
			return post(c, cmd, backends.Withdraw, req)
		}
		return c.planBackend(cmd, *yes, admin.Change{Action: "withdraw", From: args[0]}, "withdrawn", request)
	}
	return cmd
}
