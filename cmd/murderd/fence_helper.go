package main

import (
	"github.com/spf13/cobra"

	"murder/internal/config"
	"murder/internal/fence"
)

func newFenceHelper() *cobra.Command {
	return &cobra.Command{
		Use: "fence-helper FILE", Short: "Run failover.fence_exec for the daemon, outside its sandbox", Args: cobra.ExactArgs(1), Hidden: true,
		Long:    "murder-fence@.service runs this for one request on standard input. FILE is the configuration.",
		Example: "  murderd fence-helper /etc/murder/murderd.toml",
		RunE: func(cmd *cobra.Command, args []string) error {
			var argv []string
			if cfg, err := config.Load(args[0]); err != nil {
				cmd.PrintErrln("the daemon must run the program itself:", err)
			} else {
				argv = cfg.Failover.FenceExec
			}
			return fence.Serve(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout(), argv)
		},
	}
}
