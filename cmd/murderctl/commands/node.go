package commands

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

func newNode(c *ctl) *cobra.Command {
	return group("node", "List, drain, promote and remove nodes", newNodeStatus(c), newDrain(c), newUndrain(c), newLeave(c), newRemoved(c), newNodeLog(c), newFreeBallast(),
		newNodeBackends(c), newNodeSetup(c), newNodePending(c), newNodeList(c), newCheckDisk(c), newAllowShrink(c),
		newNodePromote(c), newNodeDemote(c), newNodeRemove(c), newNodeSetAddress(c))
}

// newFreeBallast works without a node: it is for one that cannot start.
func newFreeBallast() *cobra.Command {
	cmd := &cobra.Command{
		Use: "free-ballast", Short: "Free the disk space that a coordinator has reserved", Args: cobra.NoArgs,
		Long: "A coordinator reserves space with a ballast file in its data directory. If the disk is full,\n" +
			"deleting that file frees 64 MiB. To start, the node needs 256 MiB, or 5 % of a smaller disk. It\n" +
			"recreates the file when it starts with enough space.",
		Example: "  murderctl node free-ballast --data-dir /var/lib/murder",
	}
	dir := dataDirFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		octets, err := admin.FreeBallast(*dir)
		if err == nil {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "freed %d MiB on the disk of %s\n", octets>>20, *dir)
		}
		return err
	}
	return cmd
}

func dataDirFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("data-dir", "/var/lib/murder", "data `directory` of the node")
}

func newNodeStatus(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "status [NODE]", Short: "Show the details of one node", Args: cobra.MaximumNArgs(1),
		Long: "NODE defaults to the connected node.",
		Example: "  murderctl node status\n" +
			"  murderctl node status c2",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				s, err := client.Status(ctx)
				if err != nil {
					return err
				}
				c.showConfiguredRoles(s.Nodes)
				n, err := nodeOf(s, args)
				if err != nil {
					return err
				}
				return c.show(cmd, n, nodeTable(n))
			})
		},
	}
}

func nodeTable(n admin.NodeStatus) output.Table {
	t := output.Table{Head: []string{"WHAT", "VALUE"}}
	t.Row("id", n.ID)
	t.Row("role", n.Role)
	t.Row("address", n.Address)
	for _, name := range sortedKeys(n.Services) {
		t.Row(name, n.Services[name])
	}
	t.Row("suffrage", n.Suffrage)
	t.Row("state", n.State)
	if n.Error != "" {
		t.Row("error", n.Error)
		return t
	}
	t.Row("raft", n.Raft)
	t.Row("leader", n.Leader)
	t.Row("term", n.Term)
	t.Row("last index", n.LastIndex)
	t.Row("commit index", n.CommitIndex)
	t.Row("applied index", n.AppliedIndex)
	t.Row("lag", n.Lag)
	t.Row("mailboxes", n.Mailboxes)
	t.Row("digest", n.Digest)
	t.Row("synced", n.Synced)
	t.Row("version", n.Version)
	if !n.CertExpires.IsZero() {
		t.Row("certificate expires", n.CertExpires.Local().Format(time.DateTime))
	}
	t.Row("clients", n.Clients)
	if n.DiskFree > 0 {
		t.Row("disk free", fmt.Sprintf("%d MiB", n.DiskFree>>20))
	}
	for _, row := range []struct {
		name string
		at   time.Time
	}{{"leader since", n.LeaderSince}, {"last backup", n.Backup}, {"certificate for clients expires", n.ClientCertExpires}} {
		if !row.at.IsZero() {
			t.Row(row.name, row.at.Local().Format(time.DateTime))
		}
	}
	t.Foot = n.Refused
	return t
}
