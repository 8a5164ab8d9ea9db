package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

const olderMatches = "Older records match too: raise --limit, or use --until."

// traced is the result of the trace command.
type traced struct {
	admin.Trace
	Located *admin.Located `json:"located,omitempty"`
}

func newTrace(c *ctl) *cobra.Command {
	var q admin.TraceQuery
	var locate bool
	cmd := &cobra.Command{
		Use: "trace [TERM]", Short: "Find out what happened to a message", Args: cobra.MaximumNArgs(1),
		Long: "Searches the deliveries and refusals of all frontends, which keep them for a week by default. TERM is a\n" +
			"Message-ID, the MTA's queue ID, an envelope sender or a recipient. Flags narrow the search.\n" +
			"Exits with 1 if nothing is found, or if --unprotected could not search all records.\n\n" +
			"Cyrus also accepts mail that a Sieve script then files, forwards or discards. --locate shows which folder\n" +
			"has one recipient's message now. It runs on a coordinator that has move.authname, changes no flag, and is\n" +
			"recorded in the audit log. With --to and --message-id, it also finds mail that is older than the records.",
		Example: "  murderctl trace jane@example.org\n" +
			"  murderctl trace --from @partner.example --to jane --since 2h\n" +
			"  murderctl trace 4F2A1C0E7B --locate\n" +
			"  murderctl trace --unprotected be1.example.org -o plain",
	}
	flags := cmd.Flags()
	flags.StringVar(&q.MessageID, "message-id", "", "only the message with this `ID`, with or without angle brackets")
	flags.StringVar(&q.QueueID, "queue-id", "", "only the message with this `ID` in the MTA's log")
	flags.StringVar(&q.From, "from", "", "only this envelope sender: an `address`, @DOMAIN, or \"<>\" for bounces")
	flags.StringVar(&q.To, "to", "", "only this recipient: an `address`, a user name, or @DOMAIN")
	flags.StringVar(&q.Unprotected, "unprotected", "", "all mail that this `backend` has acknowledged with one copy since its pair was last protected")
	flags.Var(timeFlag{&q.Since}, "since", "only from this `time` on: 2h, 2026-03-01 or \"2026-03-01 14:30\"")
	flags.Var(untilFlag{timeFlag{&q.Until}}, "until", "only up to the end of this `time`, such as a day or a minute")
	flags.IntVar(&q.Limit, "limit", 20, "`number` of records, at most 250")
	flags.BoolVar(&locate, "locate", false, "also search the recipient's folders for the message")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q.Any = strings.Join(args, "")
		if cmp.Or(q.Any, q.MessageID, q.QueueID, q.From, q.To, q.Unprotected) == "" {
			return usageError{errors.New("give a Message-ID, a queue ID, a sender or a recipient, as in: murderctl trace jane@example.org")}
		}
		if q.Unprotected != "" && !flags.Changed("limit") {
			q.Limit = allRecords
		}
		return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, progress func()) error {
			return c.trace(ctx, cmd, client, q, locate, progress)
		})
	}
	return cmd
}

func (c *ctl) trace(ctx context.Context, cmd *cobra.Command, client *admin.Client, q admin.TraceQuery, locate bool, progress func()) (err error) {
	var t traced
	t.Trace, err = fetchTrace(ctx, client, q, progress)
	if err != nil {
		return err
	}

	progress()
	var locateErr error // the records are worth showing without the folders
	if locate {
		t.Located, locateErr = c.locateMessage(ctx, cmd, client, q, t.Trace)
	}

	if output.Format(c.format).ForPeople() {
		printTrace(cmd.OutOrStdout(), t, !locate)
	} else {
		err = c.show(cmd, t, traceRows(t))
		for _, warning := range t.Warnings {
			cmd.PrintErrln(admin.Printable(warning))
		}
		if t.More {
			cmd.PrintErrln(olderMatches)
		}
	}
	if missing := partial(t.Only, t.Missing); missing != "" {
		cmd.PrintErrln(missing)
	}

	switch {
	case q.Unprotected == "":
	case t.TimedOut:
		return errors.New("the list is incomplete, because the search timed out: get the rest with --until before you dismiss the report")
	case len(t.Missing) > 0 || t.Only != "":
		return errors.New("the list may be incomplete, because not all nodes have responded: try again, or get the rest from the MTA's log")
	}

	found := len(t.Deliveries) > 0
	if t.Located != nil {
		found = len(t.Located.Copies) > 0
	}
	if err := cmp.Or(err, locateErr); err != nil || found {
		return err
	}
	return exitMayNot
}

// allRecords is the limit of a query that is repeated until it has all records.
const allRecords = math.MinInt

func fetchTrace(ctx context.Context, client *admin.Client, q admin.TraceQuery, progress func()) (admin.Trace, error) {
	if q.Limit != allRecords {
		return admin.TraceMail.WithQuery(q.Values()).Do(ctx, client)
	}

	q.Limit = 250
	all, err := admin.TraceMail.WithQuery(q.Values()).Do(ctx, client)
	for err == nil && all.More {
		// The next page begins with the records of this one's last instant, of which it may have only some.
		q.Until = all.Deliveries[len(all.Deliveries)-1].At
		complete := slices.IndexFunc(all.Deliveries, func(d admin.Delivery) bool { return d.At.Equal(q.Until) })
		if len(all.Deliveries)-complete >= q.Limit {
			break
		}

		progress()
		var page admin.Trace
		page, err = admin.TraceMail.WithQuery(q.Values()).Do(ctx, client)
		all.Deliveries, all.More = append(all.Deliveries[:complete], page.Deliveries...), page.More
		all.TimedOut, all.Only = all.TimedOut || page.TimedOut, cmp.Or(all.Only, page.Only)
		for _, warning := range page.Warnings {
			if !slices.Contains(all.Warnings, warning) {
				all.Warnings = append(all.Warnings, warning)
			}
		}
		if len(page.Missing) > 0 {
			all.Missing = page.Missing
		}
	}
	return all, err
}

func (c *ctl) locateMessage(ctx context.Context, cmd *cobra.Command, client *admin.Client, q admin.TraceQuery, t admin.Trace) (*admin.Located, error) {
	req := admin.LocateRequest{User: q.To, MessageID: q.MessageID}
	switch delivered := locatable(t.Deliveries); {
	case len(delivered) == 1 && !t.More:
		req = delivered[0]
	case req.User == "" || req.MessageID == "":
		return nil, errors.New("--locate needs exactly one delivered message and one user: give --to and --message-id")
	}

	if output.Format(c.format).ForPeople() {
		cmd.PrintErrf("Searching the folders of %s ...\n", req.User)
	}
	located, err := admin.LocateMessage.Call(ctx, client, req)
	if err != nil {
		return nil, err
	}
	return &located, nil
}

// locatable returns the distinct messages that were delivered to a user.
func locatable(deliveries []admin.Delivery) (list []admin.LocateRequest) {
	for _, d := range deliveries {
		req := admin.LocateRequest{User: d.User, MessageID: d.MessageID}
		if d.Result == "delivered" && d.User != "" && d.MessageID != "" && !slices.Contains(list, req) {
			list = append(list, req)
		}
	}
	return list
}

// traceRows is the output for scripts: the copies after --locate, and otherwise the records.
func traceRows(t traced) (rows output.Table) {
	if t.Located != nil {
		for _, c := range t.Located.Copies {
			rows.Row(c.Folder, c.UID, c.Arrived.Format(time.RFC3339))
		}
		return rows
	}

	for _, d := range slices.Backward(t.Deliveries) {
		rows.Row(d.At.Format(time.RFC3339), d.Result, d.From, d.To, d.MessageID, d.QueueID, d.Node, d.Backend, d.Session, d.Reply)
	}
	return rows
}

// printTrace writes a paragraph for each record, because the IDs are too long for a table.
func printTrace(w io.Writer, t traced, suggest bool) {
	var lines []string
	switch {
	case len(t.Deliveries) == 0 && t.TimedOut:
		lines = append(lines, "The search is incomplete, and has found nothing so far.", "")
	case len(t.Deliveries) == 0:
		lines = append(lines, "No recorded delivery matches.", "")
	case t.More:
		lines = append(lines, olderMatches, "")
	}
	lines = append(lines, deliveryLines(t.Deliveries)...)

	if len(t.Similar) > 0 {
		lines = append(lines, "Mail to similar addresses was not accepted:", "")
		lines = append(lines, deliveryLines(t.Similar)...)
	}
	if t.Located != nil {
		lines = append(lines, t.Located.Summary, "")
	}
	lines = slices.Concat(lines, t.Warnings, t.Notes)
	if next := nextAfterTrace(t.Deliveries); suggest && next != "" {
		lines = append(lines, "next: "+next)
	}

	for _, line := range lines {
		fmt.Fprintln(w, admin.Printable(line))
	}
}

func deliveryLines(deliveries []admin.Delivery) (lines []string) {
	for _, d := range slices.Backward(deliveries) {
		lines = append(lines, fmt.Sprintf("%s  %s  %s", d.At.Local().Format(time.DateTime), d.Result, cmp.Or(d.To, "(no recipient)")))

		route := d.Node
		if d.Backend != "" {
			route += " -> " + d.Backend
		}
		if d.Unprotected {
			route += ", without its replica"
		}
		duplicate := ""
		if !d.DuplicateOf.IsZero() {
			duplicate = "Cyrus may have dropped it: the delivery of " + d.DuplicateOf.Local().Format(time.DateTime) +
				" had the same Message-ID and Date"
		}
		for _, field := range [][2]string{{"From", d.From}, {"Message-ID", d.MessageID}, {"Queue ID", d.QueueID},
			{"Route", route}, {"Reply", d.Reply}, {"Session", d.Session}, {"Duplicate", duplicate}} {
			if field[1] != "" {
				lines = append(lines, fmt.Sprintf("  %-10s  %s", field[0], field[1]))
			}
		}
		lines = append(lines, "")
	}
	return lines
}

// nextAfterTrace returns the command that explains the newest record, or "".
func nextAfterTrace(deliveries []admin.Delivery) string {
	if len(deliveries) == 0 || deliveries[0].User == "" {
		return ""
	}

	d := deliveries[0]
	if len(locatable(deliveries[:1])) == 0 {
		return admin.Suggest("user status", d.User)
	}
	return "murderctl trace --locate --to " + admin.ShellWord(d.User) + " --message-id " + admin.ShellWord(d.MessageID)
}
