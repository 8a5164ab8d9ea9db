package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

func newEvents(c *ctl) *cobra.Command {
	var q admin.EventQuery
	cmd := &cobra.Command{
		Use: "events", Short: "List what has happened to mailboxes, nodes and backends", Args: cobra.NoArgs,
		Long: "Merges the history of the map with the events that each node has recorded since it started, at most\n" +
			"1,000 per node. They include what administrators did.",
		Example: "  murderctl events\n" +
			"  murderctl events --kind backend --name be1",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				list, err := client.Events(ctx, q)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"TIME", "KIND", "SUBJECT", "EVENT", "BY", "NODES"}, Foot: partial(list.Only, list.Missing)}
				for _, e := range slices.Backward(list.Events) {
					t.Row(e.At.Local().Format(time.DateTime), e.Kind, e.Subject, e.Text, e.By, strings.Join(e.Nodes, ","))
				}
				return c.show(cmd, list, t)
			})
		},
	}
	cmd.Flags().StringVar(&q.Kind, "kind", "", "only this `kind`: mailbox, node, backend or admin")
	cmd.Flags().StringVar(&q.Subject, "name", "", "only subjects that contain this `text`")
	cmd.Flags().IntVar(&q.Limit, "limit", 100, "`number` of events, at most 1000")
	return cmd
}
