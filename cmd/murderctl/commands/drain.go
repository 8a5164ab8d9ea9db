package commands

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
)

// drainWait is the limit of drain --wait: node.drain_timeout is half a minute unless it is set.
const drainWait = time.Minute

func newDrain(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "drain [NODE]", Short: "Take a node out of service before stopping it", Args: cobra.MaximumNArgs(1),
		Long: "NODE defaults to the connected node. It reports that it is not ready, so load balancers stop using\n" +
			"it, and it gives up leadership. It accepts no new clients and disconnects idle ones. Busy clients\n" +
			"get node.drain_timeout to finish.\n\n" +
			"The node keeps running, replicating and voting. The command is refused if the cluster cannot do\n" +
			"without the node. \"node undrain\" or a restart puts it back into service.",
		Example: "  murderctl node drain --wait\n" +
			"  murderctl node drain f1",
	}
	wait := cmd.Flags().Bool("wait", false, "wait until the node has no clients and is not the leader")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *wait && !cmd.Flags().Changed("timeout") {
			c.timeout = drainWait
		}
		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
			id, err := nodeArg(ctx, client, args)
			if err != nil {
				return err
			}
			if _, err := admin.DrainNode.At(id).Do(ctx, client); err != nil {
				return err
			}
			if *wait {
				if err := awaitNode(ctx, client, id, status.CheckDrained); err != nil {
					return err
				}
			}
			c.done(cmd, "node %s is drained; stop it now, or return it to service with murderctl node undrain %s", id, id)
			return nil
		})
	}
	return cmd
}

func newUndrain(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "undrain [NODE]", Short: "Put a drained node back into service", Args: cobra.MaximumNArgs(1),
		Long:    "NODE defaults to the connected node.",
		Example: "  murderctl node undrain f1",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				id, err := nodeArg(ctx, client, args)
				if err != nil {
					return err
				}
				if _, err := admin.UndrainNode.At(id).Do(ctx, client); err != nil {
					return err
				}
				c.done(cmd, "node %s is back in service", id)
				return nil
			})
		},
	}
}

// nodeArg is the node that a command names, or the one that is asked.
func nodeArg(ctx context.Context, client *admin.Client, args []string) (string, error) {
	if len(args) == 1 {
		return args[0], nil
	}
	s, err := client.Status(ctx)
	return s.Node, err
}

// nodeOf is the same, with what its status says of it.
func nodeOf(s admin.Status, args []string) (admin.NodeStatus, error) {
	id := s.Node
	if len(args) == 1 {
		id = args[0]
	}
	n, ok := s.Member(id)
	if !ok {
		return n, &admin.Error{Message: "no node " + id, Hint: "murderctl node list lists them"}
	}
	return n, nil
}

// awaitNode asks until a node is as wanted; the error says how it is instead.
func awaitNode(ctx context.Context, client *admin.Client, id string, wanted func(admin.Status, admin.NodeStatus) error) error {
	for {
		s, err := client.Status(ctx)
		if err == nil {
			n, ok := s.Member(id)
			if err = fmt.Errorf("node %s is not a member", id); ok {
				err = wanted(s, n)
			}
		}
		if err == nil {
			return nil
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return fmt.Errorf("timed out: %w", err)
		}
	}
}
