package commands

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

// maxRemovedShown bounds a warning at a site whose frontends come and go.
const maxRemovedShown = 5

func newRemoved(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "removed", Short: "List the nodes that have not confirmed their removal", Args: cobra.NoArgs,
		Long: "A removed node that reaches no coordinator keeps serving, also users who were locked later. Stop murderd\n" +
			"on it, then take it off this list with --stopped, on a coordinator.",
		Example: "  murderctl node removed\n  murderctl node removed --stopped f1",
	}
	stopped := cmd.Flags().StringSlice("stopped", nil, "record that these `nodes` have been stopped permanently")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
			for _, id := range *stopped {
				if _, err := admin.ConfirmRemoved.At(id).Do(ctx, client); err != nil {
					return err
				}
				cmd.PrintErrln(id, "is recorded as stopped")
			}

			list, err := admin.ListRemoved.Do(ctx, client)
			if err != nil {
				return err
			}
			t := output.Table{Head: []string{"NODE", "ADDRESS"}}
			for _, n := range list {
				t.Row(n.ID, n.Address)
			}
			return c.show(cmd, list, t)
		})
	}
	return cmd
}

// removalResult is the JSON result of node remove.
type removalResult struct {
	appliedPlan
	Confirmed bool `json:"confirmed"` // the node has reported that it refuses logins
}

// showRemoval says whether a node has confirmed its removal. node is its status from before.
func (c *ctl) showRemoval(ctx context.Context, cmd *cobra.Command, client *admin.Client, plan admin.Plan, node admin.NodeStatus) error {
	confirmed := node.Error == "" && awaitConfirmation(ctx, client, node.ID)
	switch {
	case confirmed && node.Role == "agent":
		cmd.PrintErrf("node %s has confirmed its removal\n", node.ID)
	case confirmed:
		cmd.PrintErrf("node %s has confirmed its removal, and refuses logins and mail\n", node.ID)
	case node.Role == "agent":
		cmd.PrintErrf("warning: removal not confirmed by %s at %s: make sure that murderd is stopped there, then run murderctl node removed --stopped %s\n",
			node.ID, node.Address, admin.ShellWord(node.ID))
	default:
		warnUnconfirmed(cmd, []admin.RemovedNode{{ID: node.ID, Address: node.Address}})
	}
	return c.show(cmd, removalResult{appliedPlan{plan, true}, confirmed}, output.Table{})
}

func awaitConfirmation(ctx context.Context, client *admin.Client, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, removedLimit)
	defer cancel()
	for {
		list, err := admin.ListRemoved.Do(ctx, client)
		if err != nil { // also the timeout, or an earlier release
			return false
		}
		if !slices.ContainsFunc(list, func(n admin.RemovedNode) bool { return n.ID == id }) {
			return true
		}
		time.Sleep(pollInterval)
	}
}

func warnUnconfirmed(cmd *cobra.Command, nodes []admin.RemovedNode) {
	if len(nodes) == 0 {
		return
	}

	var names []string
	for _, n := range nodes[max(0, len(nodes)-maxRemovedShown):] {
		names = append(names, n.ID+" at "+n.Address)
	}
	if len(nodes) > len(names) {
		names = append(names, "and others")
	}
	cmd.PrintErrf("warning: removal not confirmed by %s. Such a node may still accept logins, even of locked users: "+
		"make sure that murderd is stopped there, then see murderctl node removed --help\n", strings.Join(names, ", "))
}

// warnNotLocked names the nodes at which a locked user may still log in.
func warnNotLocked(cmd *cobra.Command, report admin.LockReport) {
	if len(report.Missing) > 0 || report.Only != "" {
		cmd.PrintErrf("warning: %s can still log in at a frontend that has not confirmed the lock: if one is running but cut off, stop murderd there\n", report.User)
	}
	warnUnconfirmed(cmd, report.Removed)
}
