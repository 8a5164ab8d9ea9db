package commands

import (
	"context"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
	"murder/cmd/murderctl/output"
)

func newNodeDemote(c *ctl) *cobra.Command {
	cmd := newMemberVote(c, "demote", "Turn a voter into a learner", withVoters(admin.DemoteNode))
	cmd.Long = "The node keeps replicating, but does not vote until it is promoted manually. Run this on a coordinator."
	return cmd
}

func newNodeRemove(c *ctl) *cobra.Command {
	cmd := newMemberVote(c, "remove", "Remove a node from the cluster permanently", withVoters(admin.RemoveNode))
	cmd.Long = "To bring the node back, empty its data directory and join it again. For a node that is still running,\n" +
		"\"node leave\" drains it first. If the node does not confirm its removal, the command warns, and you\n" +
		"must make sure that it is stopped. Run this on a coordinator."
	c.repeatable(cmd, "if-exists", "succeed if the node is not a member", isNoMember)
	return cmd
}

func newNodePromote(c *ctl) *cobra.Command {
	var force bool
	cmd := newMemberVote(c, "promote", "Make a coordinator a voter", func([]string) memberEndpoint {
		return admin.PromoteNode.WithFlag("force", force)
	})
	cmd.Long = "Coordinators that keep up are promoted automatically, in pairs, up to cluster.voters. Use this\n" +
		"command for one that was demoted. It is refused if the number of voters would become even, because\n" +
		"four voters tolerate no more failures than three. To grow from three to five, use --force for the\n" +
		"first one. Run this on a coordinator."
	cmd.Flags().BoolVar(&force, "force", false, "even if the number of voters becomes even")
	return cmd
}

type memberEndpoint = admin.Endpoint[admin.None, admin.None]

func withVoters(e memberEndpoint) func([]string) memberEndpoint {
	return func(voters []string) memberEndpoint { return e.With("voter", voters...) }
}

func newMemberVote(c *ctl, verb, short string, endpoint func(voters []string) memberEndpoint) *cobra.Command {
	cmd := &cobra.Command{Use: verb + " NODE", Short: short, Args: cobra.ExactArgs(1),
		Example: "  murderctl node " + verb + " c3\n  murderctl node " + verb + " c3 --yes"}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
			s, err := client.Status(ctx)
			if err != nil {
				return err
			}
			plan, voters, err := status.MemberPlan(s, verb, args[0])
			if err != nil {
				return err
			}
			if err := c.confirm(cmd, *yes, &plan, nil); err != nil {
				return err
			}
			if _, err := endpoint(voters).At(args[0]).Do(ctx, client); err != nil {
				return err
			}
			if node, known := s.Member(args[0]); known && verb == "remove" {
				return c.showRemoval(ctx, cmd, client, plan, node)
			}
			return c.show(cmd, appliedPlan{plan, true}, output.Table{})
		})
	}
	return cmd
}

// appliedPlan is the JSON result of a command that has nothing to report but its plan.
type appliedPlan struct {
	admin.Plan
	Applied bool `json:"applied"`
}

func newNodeSetAddress(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "set-address NODE HOST:PORT", Short: "Change the cluster address of a node", Args: cobra.ExactArgs(2),
		Long: "This is rarely needed: a node that starts with a new address reports it automatically, if it can\n" +
			"reach a quorum.",
		Example: "  murderctl node set-address c3 192.0.2.13:7401",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				_, err := admin.SetAddress.At(args[0]).Call(ctx, client, admin.AddressRequest{Address: args[1]})
				return err
			})
		},
	}
}
