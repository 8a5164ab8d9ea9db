package commands

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
	"murder/cmd/murderctl/output"
)

func newCluster(c *ctl) *cobra.Command {
	return group("cluster", "Create, join, inspect and upgrade a cluster",
		newInit(c), newToken(c), newJoin(c), newClusterStatus(c), newHealth(c), newVerify(c), newTransfer(c), newUpgrade(c), newFinalize(c), newRotateKeys(c))
}

func newHealth(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "health", Short: "Check the health of the cluster, for monitoring", Args: cobra.NoArgs,
		Long: "Exits with 0 if the cluster is healthy, 1 if it is degraded, and 2 if it has no quorum or the node\n" +
			"does not respond.",
		Example: "  murderctl cluster health",
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				h, err := admin.CheckCluster.Do(ctx, client)
				if err != nil {
					return err
				}
				s, err := client.Status(ctx)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"CHECK", "OK", "DETAIL"}}
				for _, check := range h.Checks {
					t.Row(check.Name, check.OK, check.Detail)
				}
				t.Foot = s.Problem
				if err := c.show(cmd, h, t); err != nil {
					return err
				}
				if code := status.Severity(s, h); code != 0 {
					return exitCode(code)
				}
				return nil
			})
			if silent(err) {
				return codedError{err, 2}
			}
			return err
		},
	}
}

// silent reports whether the node gave no answer at all: for a monitoring that is as bad as it gets. Who may not ask
// knows nothing of the node.
func silent(err error) bool {
	var code exitCode
	var usage usageError
	return err != nil && !errors.As(err, &code) && !errors.As(err, &usage) && !errors.As(err, new(*admin.Error)) && !errors.Is(err, fs.ErrPermission)
}

func newVerify(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "verify", Short: "Verify that all nodes have the same map", Args: cobra.NoArgs,
		Long: "Compares the digests of all copies of the map at one log index. Exits with 0 only if every node responded and\n" +
			"all digests are equal.",
		Example: "  murderctl cluster verify",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				d, err := admin.GetDigest.Do(ctx, client)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"NODE", "DIGEST", "ERROR"}}
				for _, n := range d.Nodes {
					t.Row(n.Node, n.Digest, n.Error)
				}
				if d.Equal {
					t.Foot = fmt.Sprintf("all copies of the map are equal at index %d", d.Index)
				} else {
					t.Foot = fmt.Sprintf("cannot confirm that all copies of the map are equal at index %d: to repair a copy that differs, empty its node's data directory and join again", d.Index)
				}
				if err := c.show(cmd, d, t); err != nil {
					return err
				}
				if !d.Equal {
					return exitCode(1)
				}
				return nil
			})
		},
	}
}

func newTransfer(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "transfer [NODE]", Short: "Transfer leadership to another coordinator", Args: cobra.MaximumNArgs(1),
		Long: "Without NODE, the most up-to-date voter becomes the leader. Writes pause for a few milliseconds. Run\n" +
			"this on a coordinator.",
		Example: "  murderctl cluster transfer\n" +
			"  murderctl cluster transfer c2",
		RunE: func(cmd *cobra.Command, args []string) error {
			to := strings.Join(args, "")
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				if _, err := admin.TransferLeader.Call(ctx, client, admin.TransferRequest{To: to}); err != nil {
					return err
				}
				c.done(cmd, "leadership was transferred")
				return nil
			})
		},
	}
}
