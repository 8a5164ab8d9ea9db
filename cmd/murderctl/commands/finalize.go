package commands

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
	"murder/cmd/murderctl/output"
)

func newFinalize(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "finalize", Short: "Finish an upgrade by raising the cluster version", Args: cobra.NoArgs,
		Long: "Raises the cluster version to the highest that every registered node supports, including unreachable\n" +
			"ones. After that, no node can be downgraded. The cluster also does this automatically after\n" +
			"cluster.auto_finalize.\n\n" +
			"On a terminal, the command asks for confirmation. Without a terminal it only warns and continues, so\n" +
			"use --plan to see what it would do. Run this on a coordinator.",
		Example: "  murderctl cluster finalize --plan\n  murderctl cluster finalize --yes",
	}
	yes := yesFlag(cmd)
	planOnly := cmd.Flags().Bool("plan", false, "only show the plan")
	cmd.MarkFlagsMutuallyExclusive("plan", "yes")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var s admin.Status
		err := c.ask(cmd, func(ctx context.Context, client *admin.Client) (err error) {
			s, err = client.Status(ctx)
			return err
		})
		if err != nil {
			return err
		}
		if *planOnly {
			return c.showFinalizePlan(cmd, s)
		}
		if s.VersionPossible > s.Version {
			if err := c.sure(cmd, *yes, status.FinalizePlan(s)); err != nil {
				return err
			}
		}
		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error { // whoever was asked may have taken his time
			a, err := admin.FinalizeVersion.Do(ctx, client)
			if err != nil {
				return err
			}
			return c.show(cmd, a, finalizeTable(a))
		})
	}
	return cmd
}

func (c *ctl) showFinalizePlan(cmd *cobra.Command, s admin.Status) error {
	plan := admin.Plan{Summary: fmt.Sprintf("nothing to do: the cluster version is %d, the highest that all nodes support", s.Version)}
	if s.VersionPossible > s.Version {
		plan = status.FinalizePlan(s)
	}
	if err := c.confirm(cmd, false, &plan, nil); !errors.Is(err, errNotConfirmed) {
		return err
	}
	return nil
}

// sure is confirm for a command that was released without --yes: on a terminal it asks, and in a script it warns and
// continues.
func (c *ctl) sure(cmd *cobra.Command, yes bool, plan admin.Plan) error {
	cmd.PrintErrln(plan.Summary)
	switch {
	case yes:
	case !onTerminal(cmd):
		cmd.PrintErrln("warning: this cannot be undone, and runs without confirmation because there is no terminal; pass --yes in scripts")
		return nil
	case agrees(cmd, "This cannot be undone. Continue?"):
		return c.stillPlanned(cmd, plan)
	}
	return c.decide(cmd, yes, &plan, nil)
}

func onTerminal(cmd *cobra.Command) bool {
	in, ok := cmd.InOrStdin().(*os.File)
	return ok && term.IsTerminal(int(in.Fd()))
}

func agrees(cmd *cobra.Command, question string) bool {
	cmd.PrintErr(question + " [y/N] ")
	answer, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n') // the end of the input is a no
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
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
