package commands

import (
	"context"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/provision"
	"murder/cmd/murderctl/output"
)

func newMailboxQuota(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "quota NAME [SIZE]", Short: "Show or set the storage quota of a user or mailbox", Args: cobra.RangeArgs(1, 2),
		Long: "SIZE has the unit K, M, G or T, each a power of 1024, or is \"none\". The quota covers the folders\n" +
			"below NAME. Other limits, such as the number of messages, are kept.\n" + provisionHelp,
		Example: "  murderctl mailbox quota jane\n" +
			"  murderctl mailbox quota jane 5G",
	}
	shared := cmd.Flags().Bool("shared", false, sharedHelp)

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var report provision.QuotaReport
		if len(args) == 1 {
			report, err = c.readQuota(cmd, args[0], *shared)
		} else if _, invalid := provision.ParseLimit(args[1]); invalid != nil {
			err = usageError{invalid}
		} else {
			report, err = post(c, cmd, provision.SetQuota, provision.QuotaRequest{Name: args[0], Shared: *shared, Limit: args[1]})
		}
		if err != nil {
			return err
		}

		defer printRemarks(cmd, report.Notes)
		return c.show(cmd, report, quotaTable(report))
	}
	return cmd
}

func (c *ctl) readQuota(cmd *cobra.Command, name string, shared bool) (report provision.QuotaReport, err error) {
	err = c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) (err error) {
		report, err = provision.GetQuota.With("name", name).WithFlag("shared", shared).Do(ctx, client)
		return err
	})
	return report, err
}

func quotaTable(reports ...provision.QuotaReport) output.Table {
	t := output.Table{Head: []string{"MAILBOX", "BACKEND", "USED", "QUOTA"}}
	for _, r := range reports {
		t.Row(r.Name, r.Server, provision.FormatKiB(r.UsedKiB), provision.FormatKiB(r.LimitKiB))
	}
	return t
}
