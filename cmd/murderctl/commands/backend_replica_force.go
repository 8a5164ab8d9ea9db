package commands

import (
	"github.com/spf13/cobra"

	"murder/cluster/pairs/failover"
	"murder/cmd/murderctl/output"
)

// withReplicaForce adds --force to backend replica set. Unlike a declaration, that has a plan.
func (c *ctl) withReplicaForce(cmd *cobra.Command, replica *string) *cobra.Command {
	force := cmd.Flags().Bool("force", false, "let a backend that was restored from a backup overwrite its replica; shows a plan first")
	yes, declare := yesFlag(cmd), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*force {
			return declare(cmd, args)
		}

		report, err := c.applyFailover(cmd, *yes, failover.SetReplica, failover.Request{Backend: args[0], Replica: *replica, Force: true})
		if err != nil {
			return err
		}
		return c.show(cmd, report, output.Table{Foot: report.Backend + " may replicate again; murderctl doctor lists the mailboxes that still differ"})
	}
	return cmd
}
