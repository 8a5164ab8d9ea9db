package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

func newDoctor(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "List problems, each with the command to run next", Args: cobra.NoArgs,
		Long: "Checks for mailbox conflicts, interrupted renames, stuck moves and unconfirmed creations; nodes that\n" +
			"are unreachable, lagging or diverged; backends that are down or refuse the nodes' logins; and\n" +
			"certificates, clocks and backups. Exits with 1 if there is a problem.\n\n" +
			"With -o nagios it is a monitoring plugin, and exits with 0 (OK), 1 (WARNING), 2 (CRITICAL) or\n" +
			"3 (UNKNOWN). That needs no root: without access to the socket, it connects to 127.0.0.1:7403.\n" +
			"Its default timeout is 8s.",
		Example: "  murderctl doctor\n" +
			"  murderctl doctor -o json\n" +
			"  murderctl doctor -o nagios",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if output.Format(c.format) == output.NagiosFormat {
				return c.runPlugin(cmd)
			}
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				found, err := findingsFor(ctx, client)
				if err != nil {
					return err
				}
				if output.Format(c.format).ForPeople() {
					found = admin.WithoutRepeats(found)
				}
				t := output.Table{Head: []string{"LEVEL", "KIND", "SUBJECT", "DETAIL", "NEXT"}}
				problems := 0
				for _, f := range found {
					t.Row(f.Level, f.Kind, f.Subject, f.Detail, f.Next)
					if f.Level == admin.LevelProblem {
						problems++
					}
				}
				t.Foot = "no problems found"
				if problems > 0 {
					t.Foot = fmt.Sprintf("%d to check", problems)
				}
				if output.Format(c.format).ForPeople() {
					printFindings(cmd.OutOrStdout(), found)
					t = output.Table{Foot: t.Foot}
				}
				if err := c.show(cmd, found, t); err != nil {
					return err
				}
				if problems > 0 {
					return exitCode(1)
				}
				return nil
			})
		},
	}
}

// findingsFor gives an untrusted local account the problems without their text, which can name mailboxes.
func findingsFor(ctx context.Context, client *admin.Client) ([]admin.Finding, error) {
	found, err := admin.ListFindings.Do(ctx, client)
	if refusal, ok := errors.AsType[*admin.Error](err); !ok || refusal.Code != http.StatusForbidden {
		return found, err
	}

	health, err := admin.GetSiteHealth.Do(ctx, client)
	for i := range health.Findings {
		health.Findings[i].Detail = "use sudo to see the details"
	}
	return health.Findings, err
}

// printFindings is for people: sentences are too long for columns.
func printFindings(w io.Writer, found []admin.Finding) {
	w = output.Escaped(w)
	for _, f := range found {
		fmt.Fprintf(w, "%s: %s\n", strings.TrimSpace(f.Level+" "+f.Kind+" "+f.Subject), f.Detail)
		impact := f.Impact
		if impact == "" && f.Urgency == admin.UrgencyNow && f.Mailboxes > 0 {
			impact = "This affects " + admin.Count(f.Mailboxes, "mailbox") + "."
		}
		if f.Urgency == admin.UrgencyNow && !f.Since.IsZero() {
			impact = strings.TrimSpace("Since " + localTime(f.Since) + ". " + impact)
		}
		if impact != "" {
			fmt.Fprintf(w, "    %s\n", impact)
		}
		for _, step := range f.Lines() {
			fmt.Fprintf(w, "    -> %s\n", step)
		}
	}
}
