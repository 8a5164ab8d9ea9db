package commands

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/reconcile"
	"murder/cmd/murderctl/output"
)

func newMailboxDeleteCopy(c *ctl) *cobra.Command {
	var req reconcile.DiscardRequest
	cmd := &cobra.Command{
		Use: "delete-copy MAILBOX --at BACKEND", Short: "Delete a copy of a mailbox that the map does not use", Args: cobra.ExactArgs(1),
		Long: "Permanently deletes MAILBOX and all mailboxes below it on BACKEND, for example after a conflict or an\n" +
			"interrupted move. It first checks that the map names another machine, that this machine and its\n" +
			"replica have every message of the copy now, and that BACKEND does not replicate to it.\n" +
			"Run this on a coordinator that has move.authname.",
		Example: "  murderctl mailbox delete-copy user.jane --at be1.example.org\n" +
			"  murderctl mailbox delete-copy user.jane --at be1.example.org --yes",
	}
	cmd.Flags().StringVar(&req.Server, "at", "", "`backend` that has the copy")
	cmd.Flags().BoolVar(&req.Force, "force", false, "even if the copy has messages that were not found at the holder or its replica")
	_ = cmd.MarkFlagRequired("at") // the flag exists
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Name, req.By = args[0], operatorName()
		return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, arrived func()) error {
			report, err := reconcile.Discard.Call(ctx, client, req)
			if err != nil {
				return err
			}
			arrived()
			plan := admin.Plan{Subject: req.Name + " at " + req.Server, Summary: describeCopies(report.Copies) + report.Plan, Fingerprint: report.Fingerprint,
				Changes: []admin.Change{{Action: "discard", Name: req.Name, From: req.Server, Count: len(report.Copies)}}}
			if err := c.confirm(cmd, *yes, &plan, report); err != nil {
				return err
			}
			req.Apply, req.Fingerprint = true, report.Fingerprint
			if report, err = reconcile.Discard.Call(ctx, client, req); err != nil {
				return err
			}
			t := output.Table{Head: []string{"DELETED", "SERVER", "MESSAGES"}}
			for _, k := range report.Copies {
				t.Row(k.Name, k.Server, k.Messages)
			}
			return c.show(cmd, report, t)
		})
	}
	return cmd
}

func describeCopies(copies []reconcile.Copy) string {
	var b strings.Builder
	for _, k := range copies {
		b.WriteString(k.Summary() + "\n")
	}
	return b.String()
}

// maxCompared is for how many names mailbox resolve shows the copies.
const maxCompared = 20

// compareCopies prints what each server has under each name. The command works without it, so it has its own time limit
// and a failure is only a warning.
func (c *ctl) compareCopies(cmd *cobra.Command, names, servers []string) (copies []reconcile.Copy) {
	if len(names) == 0 {
		return nil
	}
	shown := names[:min(len(names), maxCompared)]
	err := c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) (err error) {
		copies, err = reconcile.Copies.Call(ctx, client, reconcile.CopiesRequest{Names: shown, Servers: servers})
		return err
	})
	text := describeCopies(copies)
	switch more := len(names) - len(shown); {
	case err != nil:
		text = fmt.Sprintf("warning: the messages in the copies could not be counted: %v\n", err)
	case more > 0:
		text += fmt.Sprintf("and %d more names\n", more)
	}
	cmd.PrintErr(text)
	return copies
}
