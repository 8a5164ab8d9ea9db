package commands

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/operator"
	"murder/cmd/murderctl/output"
)

func newBackendForget(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "forget BACKEND [MAILBOX]", Short: "Remove the records of mailboxes that a backend has lost", Args: cobra.RangeArgs(1, 2),
		Long: "The record of a missing mailbox is kept, and its mail is deferred, until the backend has it again. Use this\n" +
			"command when the mailboxes will not come back: their mail bounces from then on. With MAILBOX, only that mailbox\n" +
			"and those below it are removed. Mailboxes that another backend, a replica or a fenced backend has are kept.\n" +
			"No backend is changed.",
		Example: "  murderctl backend forget be1.example.org\n" +
			"  murderctl backend forget be1.example.org user.jane --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req := operator.ForgetRequest{Server: args[0], By: operatorName()}
		if len(args) > 1 {
			if req.Name = args[1]; req.Name == "" { // an unset shell variable must not mean every mailbox
				return usageError{fmt.Errorf("MAILBOX is empty")}
			}
		}
		return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) error {
			report, err := operator.Forget.Call(ctx, client, req)
			if err != nil {
				return err
			}
			plan := admin.Plan{Subject: req.Server, Summary: report.Plan, Fingerprint: report.Fingerprint,
				Changes: []admin.Change{{Action: "forget", Name: req.Name, From: req.Server, Count: report.Mailboxes}}}
			if err := c.confirm(cmd, *yes, &plan, report); err != nil {
				return err
			}
			req.Apply, req.Fingerprint = true, report.Fingerprint
			if report, err = operator.Forget.Call(ctx, client, req); err != nil {
				return err
			}
			t := output.Table{Head: []string{"SERVER", "REMOVED", "KEPT"}}
			t.Row(report.Server, report.Removed, report.Mailboxes-report.Removed+report.Claimed)
			return c.show(cmd, report, t)
		})
	}
	return cmd
}
