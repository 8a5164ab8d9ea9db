package commands

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/undelete"
	"murder/cmd/murderctl/output"
)

func newMailboxUndelete(c *ctl) *cobra.Command {
	var req undelete.Request
	cmd := &cobra.Command{
		Use: "undelete {MAILBOX | USER}", Short: "Bring back a deleted folder or user, with their mail", Args: cobra.ExactArgs(1),
		Long: "With delete_mode: delayed, Cyrus keeps a deleted mailbox until cyr_expire removes it. This command\n" +
			"renames the latest copy back, with the folders that were deleted along with it. For a user who still\n" +
			"exists, it brings back the folders that they deleted last. To choose an older copy, give its name\n" +
			"from \"mailbox show\". Nothing is overwritten. Run this on a coordinator that has move.authname.",
		Example: "  murderctl mailbox undelete user.jane.Archive --yes\n" +
			"  murderctl mailbox undelete jane\n" +
			"  murderctl mailbox undelete jane --to user.jane.Recovered",
	}
	cmd.Flags().StringVar(&req.To, "to", "", "bring it back under this `name`, if its own is in use again")
	cmd.Flags().BoolVar(&req.All, "all", false, "also the folders below it that were deleted at other times")
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Name = args[0]
		return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) error {
			report, err := undelete.Undelete.Call(ctx, client, req)
			if err != nil {
				return err
			}
			plan, lines := admin.Plan{Subject: report.Name}, []string(nil)
			t := output.Table{Head: []string{"RESTORED", "BACKEND", "DELETED"}}
			for _, f := range report.Folders {
				plan.Changes = append(plan.Changes, admin.Change{Action: "undelete", From: string(f.Copy), To: string(f.Name)})
				lines = append(lines, fmt.Sprintf("%s comes back on %s, as it was when it was deleted on %s", f.Name, f.Server, localTime(f.Deleted)))
				t.Row(f.Name, f.Server, localTime(f.Deleted))
			}
			plan.Summary = strings.Join(append(lines, report.Notes...), "\n")
			if err := c.confirm(cmd, *yes, &plan, report); err != nil {
				return err
			}
			req.Apply, req.Fingerprint = true, report.Fingerprint
			if report, err = undelete.Undelete.Call(ctx, client, req); err != nil {
				return err
			}
			return c.show(cmd, report, t)
		})
	}
	return cmd
}
