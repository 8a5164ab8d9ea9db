package commands

import (
	"context"
	"errors"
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
		Use: "events", Short: "List what has happened, and who did what", Args: cobra.NoArgs,
		Long: "Merges the audit log and the history of the map with what each node has observed since it started.\n" +
			"--kind admin shows only the audit log: up to 20,000 actions of administrators and of the cluster.\n" +
			"Access to other users' mail is listed with --kind access, --name or --by.",
		Example: "  murderctl events\n" +
			"  murderctl events --kind admin --by root\n" +
			"  murderctl events --kind backend --name be1 --since 2h",
	}
	cmd.Flags().StringVar(&q.Kind, "kind", "", "only this `kind`: mailbox, node, backend, admin or access")
	cmd.Flags().StringVar(&q.Subject, "name", "", "only subjects that contain this `text`")
	return c.listEvents(cmd, &q)
}

func newMailboxReaders(c *ctl) *cobra.Command {
	return c.listEvents(&cobra.Command{
		Use: "readers NAME", Short: "List who has read a user's mail", Args: cobra.ExactArgs(1),
		Long: "Lists from the audit log who has logged in as the user, opened one of their folders, or exported or\n" +
			"restored their mail, on any node. It cannot show logins directly at a backend, a webmail proxy's\n" +
			"routine logins, or who has opened a mailbox that belongs to no user.",
		Example: "  murderctl mailbox readers jane --since 30d",
	}, new(admin.EventQuery))
}

// listEvents completes a command. Its argument, if it takes one, is the user whose readers to list.
func (c *ctl) listEvents(cmd *cobra.Command, q *admin.EventQuery) *cobra.Command {
	var since time.Time
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if q.Readers = strings.TrimSpace(strings.Join(args, "")); len(args) > 0 && q.Readers == "" {
			return usageError{errors.New("the name is empty")}
		}
		if !q.Before.IsZero() && !since.Before(q.Before) {
			return usageError{errors.New("--since must be earlier than --before")}
		}

		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
			list, err := admin.ListEvents.WithQuery(q.Values()).Do(ctx, client)
			if err != nil {
				return err
			}

			// The node returns the newest events, so filtering here loses none, and works with every release.
			list.Events = slices.DeleteFunc(list.Events, func(e admin.SiteEvent) bool { return e.At.Before(since) })
			if !since.IsZero() && q.Limit > 0 && len(list.Events) == q.Limit {
				cmd.PrintErrln("warning: there may be earlier events in that period: raise --limit, or add --before")
			}

			t := output.Table{Head: []string{"TIME", "KIND", "SUBJECT", "EVENT", "BY", "NODES", "FROM", "RESULT"}, Foot: partial(list.Only, list.Missing)}
			for _, e := range slices.Backward(list.Events) {
				t.Row(e.At.Local().Format(time.DateTime), e.Kind, e.Subject, e.Text, e.By, strings.Join(e.Nodes, ","), e.From, eventResult(e))
			}
			if len(list.Events) == 0 {
				t.Foot = joinLines(c.nothingFound(cmd, "events"), t.Foot)
			}
			if q.Readers != "" {
				t.Foot = joinLines(t.Foot, "Not listed: logins directly at a backend, and a proxy's logins from users.webmail_hosts (from anywhere, if that is empty).")
			}
			return c.show(cmd, list, t)
		})
	}
	cmd.Flags().StringVar(&q.By, "by", "", "only the actions of this `operator`, or of \"cluster\"")
	cmd.Flags().Var(timeFlag{&since}, "since", "only events since this local `time` or age: 2026-03-01, \"2026-03-01 14:30\", 2h or 7d")
	cmd.Flags().Var(timeFlag{&q.Before}, "before", "only events before this local `time` or age")
	cmd.Flags().IntVar(&q.Limit, "limit", 100, "`number` of events, at most 1000")
	return cmd
}

func eventResult(e admin.SiteEvent) string {
	if e.Error != "" {
		return e.Result + ": " + e.Error
	}
	return e.Result
}
