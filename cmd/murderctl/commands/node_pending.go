package commands

import (
	"context"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

func newNodePending(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "pending", Short: "List the changed keys that wait for a reload or a restart", Args: cobra.NoArgs,
		Long:    "Compares this node's murderd.toml with the settings in use. It changes nothing.",
		Example: "  murderctl node pending",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				pending, err := admin.GetPendingConfig.Do(ctx, client)
				if err != nil {
					return err
				}

				t := output.Table{Head: []string{"KEY", "NEEDS"}}
				for _, key := range pending.Reload {
					t.Row(key, "reload")
				}
				for _, key := range pending.Restart {
					t.Row(key, "restart")
				}
				return c.show(cmd, pending, t)
			})
		},
	}
}
