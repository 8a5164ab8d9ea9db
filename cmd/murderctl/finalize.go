package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"murder/cluster/admin"
	"murder/cluster/status"
	"murder/cmd/murderctl/output"
)

func newFinalize(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "finalize", Short: "Finish an upgrade by raising the cluster version", Args: cobra.NoArgs,
		Long: "Raises the cluster version to the highest that every registered node supports, including unreachable\n" +
			"ones. After that, no node can be downgraded. The cluster also does this automatically after\n" +
			"cluster.auto_finalize.\n\n" +
			"On a terminal, the command asks for confirmation. Without a terminal it only warns, so use --yes in\n" +
			"scripts. Run this on a coordinator.",
		Example: "  murderctl cluster finalize --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var s admin.Status
		err := c.ask(cmd, func(ctx context.Context, client *admin.Client) (err error) {
			s, err = client.Status(ctx)
			return err
		})
		if err != nil {
			return err
		}
		if s.VersionPossible > s.Version {
			if err := c.sure(cmd, *yes, status.FinalizePlan(s)); err != nil {
				return err
			}
		}
		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error { // whoever was asked may have taken his time
			a, err := client.Finalize(ctx)
			if err != nil {
				return err
			}
			return c.show(cmd, a, finalizeTable(a))
		})
	}
	return cmd
}

// sure is confirm for a command that was released without --yes: on a terminal it asks, and in a script it warns and
// continues.
func (c *ctl) sure(cmd *cobra.Command, yes bool, plan admin.Plan) error {
	cmd.PrintErrln(plan.Summary)
	in, ok := cmd.InOrStdin().(*os.File)
	switch {
	case yes:
	case !ok || !term.IsTerminal(int(in.Fd())):
		cmd.PrintErrln("warning: this cannot be undone, and runs without confirmation because there is no terminal; pass --yes in scripts")
		return nil
	default:
		cmd.PrintErr("This cannot be undone. Continue? [y/N] ")
		answer, _ := bufio.NewReader(in).ReadString('\n') // the end of the input is a no
		if answer = strings.ToLower(strings.TrimSpace(answer)); answer == "y" || answer == "yes" {
			return c.stillPlanned(cmd, plan)
		}
	}
	return c.decide(cmd, yes, &plan, nil)
}

// stillPlanned fails if the version to raise to has changed while the operator was at the prompt.
func (c *ctl) stillPlanned(cmd *cobra.Command, shown admin.Plan) error {
	return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
		s, err := client.Status(ctx)
		if now := status.FinalizePlan(s); err == nil && now.Digest() != shown.Digest() {
			cmd.PrintErrln(now.Summary)
			return errPlanChanged
		}
		return err
	})
}

func finalizeTable(a admin.FinalizeAnswer) output.Table {
	t := output.Table{Head: []string{"FROM", "VERSION"}}
	t.Row(a.From, a.Version)
	t.Foot = fmt.Sprintf("the cluster version is %d", a.Version)
	if len(a.BlockedBy) > 0 {
		t.Foot += "; raising it is blocked by " + strings.Join(a.BlockedBy, ", ")
	}
	return t
}
