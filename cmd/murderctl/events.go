package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

func newEvents(c *ctl) *cobra.Command {
	var q admin.EventQuery
	var before string
	cmd := &cobra.Command{
		Use: "events", Short: "List what has happened, and who did what", Args: cobra.NoArgs,
		Long: "Merges the audit log and the history of the map with what each node has observed since it started.\n" +
			"--kind admin shows only the audit log: up to 20,000 actions of administrators and of the cluster.",
		Example: "  murderctl events\n" +
			"  murderctl events --kind admin --by root\n" +
			"  murderctl events --kind backend --name be1",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if before != "" {
				if q.Before, err = time.ParseInLocation(time.DateTime[:min(len(before), len(time.DateTime))], before, time.Local); err != nil {
					return usageError{fmt.Errorf("--before %q: want a time such as 2026-03-01 14:30:00", before)}
				}
			}
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				list, err := client.Events(ctx, q)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"TIME", "KIND", "SUBJECT", "EVENT", "BY", "NODES", "FROM", "RESULT"}, Foot: partial(list.Only, list.Missing)}
				for _, e := range slices.Backward(list.Events) {
					t.Row(e.At.Local().Format(time.DateTime), e.Kind, e.Subject, e.Text, e.By, strings.Join(e.Nodes, ","), e.From, eventResult(e))
				}
				if len(list.Events) == 0 {
					t.Foot = joinLines(c.nothingFound(cmd, "events"), t.Foot)
				}
				return c.show(cmd, list, t)
			})
		},
	}
	cmd.Flags().StringVar(&q.Kind, "kind", "", "only this `kind`: mailbox, node, backend or admin")
	cmd.Flags().StringVar(&q.Subject, "name", "", "only subjects that contain this `text`")
	cmd.Flags().StringVar(&q.By, "by", "", "only the actions of this `operator`, or of \"cluster\"")
	cmd.Flags().StringVar(&before, "before", "", "only events before this local `time`: 2026-03-01 or \"2026-03-01 14:30:00\"")
	cmd.Flags().IntVar(&q.Limit, "limit", 100, "`number` of events, at most 1000")
	return cmd
}

func eventResult(e admin.SiteEvent) string {
	if e.Error != "" {
		return e.Result + ": " + e.Error
	}
	return e.Result
}
