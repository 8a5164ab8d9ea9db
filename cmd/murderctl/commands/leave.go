package commands

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
	"murder/cmd/murderctl/output"
)

func newLeave(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "leave [NODE]", Short: "Drain a node and remove it from the cluster permanently", Args: cobra.MaximumNArgs(1),
		Long: "NODE defaults to the connected node. It disconnects its clients, gives up leadership and is removed;\n" +
			"you can then stop it. To bring it back, empty its data directory and join it again. The command is\n" +
			"refused if the cluster cannot do without the node.",
		Example: "  murderctl node leave\n" +
			"  murderctl node leave f1 --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("timeout") {
			c.timeout = drainWait
		}
		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
			s, err := client.Status(ctx)
			if err != nil {
				return err
			}
			n, err := nodeOf(s, args)
			if err != nil {
				return err
			}
			id, voters := n.ID, s.Voters
			plan, expected, err := status.MemberPlan(s, "leave", id)
			if err != nil {
				return err
			}
			if n.Suffrage == "voter" {
				voters--
			} else {
				expected = nil // a learner may leave whoever votes
			}
			if err := c.confirm(cmd, *yes, &plan, leaveAnswer{Node: id, Voters: voters}); err != nil {
				return err
			}
			if _, err := admin.DrainNode.At(id).Do(ctx, client); err != nil {
				return err
			}
			err = awaitNode(ctx, client, id, status.CheckDrained)
			if err == nil {
				if _, err = admin.RemoveNode.At(id).With("voter", expected...).Do(ctx, client); err != nil && removed(ctx, client, id) {
					err = nil
				}
			}
			if err != nil {
				return &admin.Error{Message: fmt.Sprintf("node %s is draining but is still a member: %v", id, err),
					Hint: "murderctl node leave again, with a longer --timeout, or murderctl node undrain " + id}
			}
			t := output.Table{Head: []string{"NODE", "VOTERS LEFT"}, Foot: "stop murderd on it; its data directory is no longer needed"}
			t.Row(id, voters)
			return c.show(cmd, leaveAnswer{Node: id, Voters: voters}, t)
		})
	}
	return cmd
}

// leaveAnswer is what node leave -o json prints.
type leaveAnswer struct {
	Node   string `json:"node"`
	Voters int    `json:"voters"` // that remain
}

// removedLimit is how long a node may take to learn that it has been removed.
const removedLimit = 5 * time.Second

// removed reports whether a node is no member any more: one that is asked to remove itself may be cut off before
// it hears that it has been done. It looks even when the command's time is over, unless somebody has ended it.
func removed(ctx context.Context, client *admin.Client, id string) bool {
	if errors.Is(ctx.Err(), context.Canceled) {
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removedLimit)
	defer cancel()
	for {
		if s, err := client.Status(ctx); err == nil {
			if n, member := s.Member(id); !member || strings.Contains(n.Refused, "removed") {
				return true
			}
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return false
		}
	}
}
