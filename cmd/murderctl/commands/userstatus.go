package commands

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

// shownRecords is how many deliveries and logins are listed without -o wide.
const shownRecords = 10

func newUserStatus(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "status NAME", Short: "Check whether mail works for a user right now", Args: cobra.ExactArgs(1),
		Long: "Tests whether the user can log in, receive mail, edit filters and change folders, and lists the latest\n" +
			"deliveries, logins and access by others. It names the active Sieve script, and what that discards, forwards\n" +
			"or files. NAME is a login name or a mail address. No password is tested\n" +
			"and no message is sent. -o wide lists more records, and the folders. Exits with 1 if a check fails.",
		Example: "  murderctl user status jane\n" +
			"  murderctl user status jane@example.org -o wide",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				s, err := admin.GetUserStatus.With("user", args[0]).Do(ctx, client)
				if err != nil {
					return err
				}
				if format := output.Format(c.format); format.ForPeople() {
					err = printUserStatus(output.Escaped(cmd.OutOrStdout()), s, format == output.WideFormat)
				} else {
					var t output.Table
					for _, check := range s.Checks {
						t.Row(check.Name, check.Verdict, check.Cause, check.Reason)
					}
					err = c.show(cmd, s, t)
				}
				failed := func(c admin.UserCheck) bool { return c.Verdict == admin.VerdictNo || c.Verdict == admin.VerdictNotYet }
				if err == nil && slices.ContainsFunc(s.Checks, failed) {
					return exitMayNot
				}
				return err
			})
		},
	}
}

func printUserStatus(w io.Writer, s admin.UserStatus, wide bool) error {
	shown := func(n int) int {
		if wide {
			return n
		}
		return min(n, shownRecords)
	}
	checks := output.Table{}
	for _, check := range s.Checks {
		checks.Row(check.Title, check.Verdict, check.Reason)
		if check.Command != "" {
			checks.Row(" ", " ", "next: "+check.Command)
		}
	}
	folders := output.Table{Head: []string{"FOLDER", "LOCATION", "STATE"}, Foot: whereabouts(s)}
	if wide {
		for _, m := range s.Folders {
			folders.Row(m.Name, m.Location, m.State)
		}
	}
	deliveries := output.Table{Head: []string{"DELIVERY", "RESULT", "BYTES", "NODE", "MTA", "FROM", "QUEUE ID", "REPLY"},
		Foot: recordsFoot("deliveries", shown(len(s.Deliveries)), len(s.Deliveries))}
	for _, d := range s.Deliveries[:shown(len(s.Deliveries))] {
		deliveries.Row(d.At.Local().Format(time.DateTime), d.Result, d.Size, d.Node, d.Peer, d.From, d.QueueID, d.Reply)
	}
	logins := output.Table{Head: []string{"LOGIN", "PROTOCOL", "NODE", "CLIENT", "RESULT"}, Foot: recordsFoot("logins", shown(len(s.Logins)), len(s.Logins))}
	for _, l := range s.Logins[:shown(len(s.Logins))] {
		result := "ok"
		if !l.OK {
			result = "failed: " + l.Reason
		}
		if l.Name != "" {
			result += ", as " + l.Name
		}
		logins.Row(l.At.Local().Format(time.DateTime), l.Protocol, l.Node, l.Peer, result)
	}
	readers := output.Table{Head: []string{"ACCESS BY OTHERS", "BY", "FROM", "EVENT"}, Foot: recordsFoot("access by others", shown(len(s.Readers)), len(s.Readers))}
	for _, e := range s.Readers[:shown(len(s.Readers))] {
		readers.Row(e.At.Local().Format(time.DateTime), e.By, e.From, e.Subject+" "+e.Text)
	}
	fmt.Fprintln(w, s.Summary)
	for _, t := range []output.Table{checks, folders, deliveries, logins, readers} {
		fmt.Fprintln(w)
		if err := output.Print(w, output.TableFormat, nil, t); err != nil {
			return err
		}
	}
	if s.Only != "" {
		fmt.Fprintf(w, "Only %s was queried, because the leader did not respond.\n", s.Only)
	}
	for _, node := range slices.Sorted(maps.Keys(s.Missing)) {
		fmt.Fprintf(w, "No records from %s: %s\n", node, s.Missing[node])
	}
	return nil
}

func whereabouts(s admin.UserStatus) string {
	if s.Count == 0 {
		return "The map has no mailbox " + s.Inbox + "."
	}
	var servers []string
	for _, m := range s.Folders {
		if !slices.Contains(servers, m.Server) {
			servers = append(servers, m.Server)
		}
	}
	text := fmt.Sprintf("Mailbox %s, on %s. Folders: %d.", s.Inbox, strings.Join(servers, ", "), s.Count)
	for _, q := range s.Quota {
		text += fmt.Sprintf(" Quota: %s (%s %%).", q.Usage(), admin.Number(q.Percent()))
	}
	if s.Backup != nil {
		text += "\nLast backup: " + s.Backup.Summary(s.At) + "."
	}
	return text
}

func recordsFoot(what string, shown, all int) string {
	switch {
	case all == 0:
		return "No recent " + what + "."
	case shown < all:
		return fmt.Sprintf("%d more with -o wide.", all-shown)
	}
	return ""
}
