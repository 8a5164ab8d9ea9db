package commands

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/pairs/failover"
	"murder/cmd/murderctl/output"
)

func newReplicaAuto(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "auto BACKEND {--after DURATION | --off}", Short: "Turn automatic failover on or off for a backend", Args: cobra.ExactArgs(1),
		Long: "If no node has reached a backend for the given time, its users switch to its replica. When it\n" +
			"responds again, its late mail is recovered and it becomes the replica. Run it on a coordinator.\n\n" +
			"A synchronous pair fails over only while it is protected, and needs no fence program. A new pair\n" +
			"does so after 20s by default. Any other backend must be powered off with failover.fence_exec: choose\n" +
			"a time that is longer than a reboot takes.\n\n" +
			"Without --fence, a pair keeps its setting. A synchronous pair starts with optional.",
		Example: "  murderctl backend replica auto be1.example.org --after 20s\n" +
			"  murderctl backend replica auto be1.example.org --after 5m --fence required\n" +
			"  murderctl backend replica auto be1.example.org --off",
	}
	after := cmd.Flags().Duration("after", 0, "for how long the backend must be dead")
	off := cmd.Flags().Bool("off", false, "fail over only on an operator's command")
	fence := cmd.Flags().String("fence", "", "whether the fence program must succeed: required or optional")
	cmd.MarkFlagsMutuallyExclusive("fence", "off")
	cmd.MarkFlagsOneRequired("after", "off")
	cmd.MarkFlagsMutuallyExclusive("after", "off")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*off && *after < time.Second {
			return codedError{errors.New("--after must be at least 1s"), 2}
		}
		req := failover.Request{Backend: args[0], AutoSeconds: int(after.Seconds()), AutoFence: *fence, By: operatorName()}
		report, err := post(c, cmd, failover.SetAuto, req)
		if err != nil {
			return err
		}
		return c.show(cmd, report, output.Table{Foot: report.Plan})
	}
	return c.reportsChange(cmd, func(args []string) (bool, error) {
		pair, err := c.activePair(cmd, args[0])
		return *off && pair.AutoDefault || pair.AutoSeconds != int(after.Seconds()) || *fence != "" && *fence != pair.AutoFence, err
	})
}

func newBackendTestFence(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "test-fence REPLICA", Short: "Try failover.fence_exec on a server that has no users", Args: cobra.ExactArgs(1),
		Long: "The coordinator runs the program exactly as in a failover, and checks that the server no longer\n" +
			"responds. The server is really powered off, so it must be a replica or have no mailboxes. Run it\n" +
			"on each coordinator.",
		Example: "  murderctl backend test-fence be1r.example.org --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("timeout") {
			c.timeout = 3 * time.Minute // the program may take two
		}
		report, err := c.applyFailover(cmd, *yes, failover.TestFence, failover.Request{Backend: args[0]})
		if err != nil {
			return err
		}
		return c.show(cmd, report, output.Table{Foot: report.Plan})
	}
	return cmd
}
