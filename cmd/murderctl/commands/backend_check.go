package commands

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backends/checkup"
	"murder/cluster/mailboxes/reconcile"
	"murder/cmd/murderctl/output"
	"murder/internal/backendcheck"
)

func newBackendCheck(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "check [BACKEND]", Short: "Test backends end to end, and print the line to change for each problem", Args: cobra.MaximumNArgs(1),
		Long: "Every frontend logs in to IMAP, LMTP, ManageSieve and POP3 with its own settings. The command also\n" +
			"checks TLS, servername, the namespace options, allowallsubscribe, allowusermoves and the backend's\n" +
			"last MUPDATE login, and says what the frontends' password allows there. It runs on any node, and\n" +
			"uses no real user's account or mailbox. If the coordinators have move.authname, it then compares\n" +
			"the map with each backend and repairs the map. Exits with 1 if there is a problem.",
		Example: "  murderctl backend check\n" +
			"  murderctl backend check be1.example.org -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			report, err := c.checkBackends(cmd, strings.Join(args, ""))
			if err != nil {
				return err
			}
			return c.showChecks(cmd, report)
		},
	}
}

// checkBackends tests one backend, or all for "".
func (c *ctl) checkBackends(cmd *cobra.Command, server string) (checkup.CheckReport, error) {
	req := checkup.CheckRequest{Server: server}
	var report checkup.CheckReport
	err := c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) (err error) {
		report, err = checkup.Check.Call(ctx, client, req)
		return err
	})
	if err != nil {
		return report, err
	}

	for i := range report.Backends {
		b := &report.Backends[i]
		result := c.runRound(cmd, b.Server)
		if b.Results = append(b.Results, result); result.Status == backendcheck.Problem {
			b.Problems++
		}
	}
	return report, nil
}

// runRound reconciles the map with a backend. If that fails, another check or doctor names the cause.
func (c *ctl) runRound(cmd *cobra.Command, server string, accept ...string) backendcheck.Result {
	var r reconcile.Report
	err := c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) (err error) {
		r, err = reconcile.Run.Call(ctx, client, reconcile.RoundRequest{Server: server, Accept: accept})
		return err
	})
	if err != nil {
		r.Error = err.Error()
	}
	result := backendcheck.Result{Check: "map", Status: backendcheck.OK, Detail: r.Summary()}
	switch {
	case r.Skipped != "":
		result.Status = backendcheck.Skipped
	case r.Missing+r.Replaced+r.Conflicts+r.Stray.Count+r.Unreadable.Count > 0:
		result.Status, result.Detail = backendcheck.Problem, result.Detail+"; see murderctl doctor"
	case r.Error != "" || r.Stale.Count > 0:
		result.Status = backendcheck.Notice
	}
	return result
}

func (c *ctl) showChecks(cmd *cobra.Command, report checkup.CheckReport) error {
	t, verdict := c.formatChecks(cmd, report)
	return cmp.Or(c.show(cmd, report, t), verdict)
}

// formatChecks prints the details for people, and returns the table that follows them, with the exit status.
func (c *ctl) formatChecks(cmd *cobra.Command, report checkup.CheckReport) (output.Table, error) {
	t := output.Table{Head: []string{"SERVER", "STATUS", "CHECK", "NODES", "DETAIL", "FIX"}}
	problems := 0
	for _, b := range report.Backends {
		problems += b.Problems
		for _, r := range b.Results {
			t.Row(b.Server, string(r.Status), r.Check, strings.Join(r.Nodes, ","), r.Detail, r.Advice())
		}
	}
	if output.Format(c.format).ForPeople() {
		for _, b := range report.Backends {
			printChecks(output.Escaped(cmd.OutOrStdout()), b)
		}
		t = output.Table{Foot: fmt.Sprintf("backends checked: %d, problems: %d", len(report.Backends), problems)}
		t.Foot = joinLines(t.Foot, partial(report.Only, report.Missing))
	}
	if problems > 0 {
		return t, exitCode(1)
	}
	return t, nil
}

// printChecks puts each line to change on a line of its own, ready to copy.
func printChecks(w io.Writer, b checkup.CheckedBackend) {
	fmt.Fprintln(w, b.Server)
	for _, r := range b.Results {
		detail := r.Detail
		if r.Status == backendcheck.Problem && len(r.Nodes) > 0 {
			detail += " (seen from " + strings.Join(r.Nodes, ", ") + ")"
		}
		fmt.Fprintf(w, "  %-8s %-18s %s\n", r.Status, r.Check, detail)
		for i, fix := range r.Fixes {
			where := fix.Where()
			if i > 0 {
				where = "or " + where
			}
			fmt.Fprintf(w, "           %s:\n", where)
			for _, line := range fix.Lines {
				fmt.Fprintf(w, "               %s\n", line)
			}
		}
	}
	fmt.Fprintln(w)
}
