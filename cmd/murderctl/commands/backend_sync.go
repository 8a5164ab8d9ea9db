package commands

import (
	"cmp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/pairs/failover"
	"murder/cmd/murderctl/output"
)

func newReplicaSync(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "sync BACKEND off|prefer|require", Short: "Acknowledge mail only once the replica has it", Args: cobra.ExactArgs(2),
		Long: "With prefer or require, frontends wait for the replica before they acknowledge a delivery, APPEND,\n" +
			"COPY or MOVE. Without a working replica, prefer still accepts mail, and require defers it. The mode\n" +
			"follows the pair through switchovers and failovers. Run it on a coordinator.\n\n" +
			"A pair gets prefer by default, once its replica is current. The cluster never changes a mode that you set.",
		Example: "  murderctl backend replica sync be1.example.org require",
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("timeout") {
				c.timeout = time.Minute // it tests the replication
			}

			req := failover.Request{Backend: args[0], Sync: args[1], By: operatorName()}
			report, err := post(c, cmd, failover.SetSync, req)
			if err != nil {
				return err
			}
			return c.show(cmd, report, output.Table{Foot: report.Plan})
		},
	}
	return c.reportsChange(cmd, func(args []string) (bool, error) {
		pair, err := c.activePair(cmd, args[0])
		return pair.SyncPending || !strings.EqualFold(cmp.Or(string(pair.Sync), "off"), args[1]), err
	})
}
