package commands

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/provision"
	"murder/cmd/murderctl/output"
)

func newMailboxUnexpunge(c *ctl) *cobra.Command {
	var req provision.UnexpungeRequest
	cmd := &cobra.Command{
		Use: "unexpunge {USER | MAILBOX}", Short: "Restore deleted messages", Args: cobra.ExactArgs(1),
		Long: "With expunge_mode: delayed, Cyrus keeps a deleted message until cyr_expire purges it. This command\n" +
			"returns such messages to the folder that they were in before the trash, with their flags and dates.\n" +
			"It skips those that the user still has in any folder, so it is safe to repeat. Run this on a\n" +
			"coordinator that has move.authname. For a deleted folder, use \"mailbox undelete\".",
		Example: "  murderctl mailbox unexpunge jane\n" +
			"  murderctl mailbox unexpunge jane --only --since 2h --yes\n" +
			"  murderctl mailbox unexpunge user.jane.Archive --since 2026-03-01 --until 2026-03-02",
	}
	flags := cmd.Flags()
	flags.Var(timeFlag{&req.Since}, "since", "deleted from this `time` on: 2h, 7d or \"2026-03-01 14:30\" (default 24h)")
	flags.Var(untilFlag{timeFlag{&req.Until}}, "until", "deleted up to the end of this `time`, such as a day or a minute")
	flags.BoolVar(&req.Only, "only", false, "only this folder, or a user's inbox, without the folders below it")
	flags.BoolVar(&req.Shared, "shared", false, sharedHelp)
	yes := yesFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Name = args[0]
		if req.Since.IsZero() {
			req.Since = time.Now().Add(-24 * time.Hour)
		}
		return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) error {
			return c.unexpunge(ctx, cmd, client, req, *yes)
		})
	}
	return cmd
}

func (c *ctl) unexpunge(ctx context.Context, cmd *cobra.Command, client *admin.Client, req provision.UnexpungeRequest, yes bool) error {
	report, err := provision.Unexpunge.Call(ctx, client, req)
	if err != nil {
		return err
	}

	plan := unexpungePlan(report, req.Since)
	switch {
	case report.Obstacle != "":
		cmd.PrintErrln(plan.Summary)
		return errors.New("nothing was done: " + report.Obstacle)
	case report.Messages == 0:
		cmd.PrintErrln(plan.Summary)
		return c.show(cmd, report, output.Table{})
	}
	if err := c.confirm(cmd, yes, &plan, report); err != nil {
		return err
	}

	planned := report.Messages
	req.Apply, req.Fingerprint = true, report.Fingerprint
	if report, err = provision.Unexpunge.Call(ctx, client, req); err != nil {
		return err
	}
	if report.Messages < planned {
		cmd.PrintErrf("Skipped: %s that came back or expired meanwhile.\n", admin.Count(planned-report.Messages, "message"))
	}

	t := output.Table{Head: []string{"FOLDER", "RESTORED", "SIZE"}}
	for _, f := range report.Folders {
		t.Row(f.Name, f.Messages, byteSize(f.Bytes))
	}
	return c.show(cmd, report, t)
}

func unexpungePlan(report provision.UnexpungeReport, since time.Time) admin.Plan {
	plan, lines := admin.Plan{Subject: string(report.Name), Fingerprint: report.Fingerprint}, []string(nil)
	for _, f := range report.Folders {
		deleted := localTime(f.FirstDeleted)
		if f.LastDeleted.After(f.FirstDeleted) {
			deleted += " to " + localTime(f.LastDeleted)
		}
		plan.Changes = append(plan.Changes, admin.Change{Action: "unexpunge", Name: string(f.Name), Count: f.Messages})
		lines = append(lines, fmt.Sprintf("%s gets back %s (%s), deleted %s", f.Name, admin.Count(f.Messages, "message"), byteSize(f.Bytes), deleted))
	}
	if len(lines) == 0 {
		lines = append(lines, fmt.Sprintf("%s has no mail to restore. For deletions before %s, use --since.", report.Name, localTime(since)))
	}

	lines = append(lines, report.Notes...)
	for i, line := range lines {
		lines[i] = admin.Printable(line)
	}
	plan.Summary = strings.Join(lines, "\n")
	return plan
}
