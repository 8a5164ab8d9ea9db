package commands

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/migration/cutover"
	"murder/cmd/murderctl/output"
)

func newMigrateCheck(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "check", Short: "Check what blocks the next step of the migration", Args: cobra.NoArgs,
		Long: "--exec also checks each backend. The command receives a small shell script on standard input, which\n" +
			"reads a few options from imapd.conf and runs the read-only \"ctl_mboxlist -mw\". {server} is replaced\n" +
			"by the name of the backend. Set IMAPD_CONF if the file is not /etc/imapd.conf.\n\n" +
			"--full compares both maps record by record. Writes at the old master pause while it lists its map.",
		Example: "  murderctl migrate check --exec 'ssh root@{server} sh'\n" +
			"  murderctl migrate check --full --yes",
	}
	f := cmd.Flags()
	line := f.String("exec", "", "`command` that runs a shell on a backend")
	full := f.Bool("full", false, "compare both maps")
	yes := f.Bool("yes", false, "with --full: accept that writes at the old master pause")
	limit := f.Duration("server-timeout", 10*time.Minute, "timeout for each backend")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		found := []admin.Obstacle{}
		var backends []string
		err := c.stream(cmd, migrateSilence, func(ctx context.Context, client *admin.Client, arrived func()) (err error) {
			s, err := admin.GetMigration.Do(ctx, client)
			if err != nil {
				return err
			}
			if found, err = cutover.CheckNextStep(ctx, client, s); err != nil {
				return err
			}
			if *full {
				if !*yes { // it changes nothing, so there is no plan to compare later
					plan := admin.Plan{Command: "migrate check",
						Summary: fmt.Sprintf("the old master's writers wait while it lists %d records, some seconds for each million", max(s.Rows, s.OldRows))}
					return c.printPlan(cmd, plan, nil, codedError{errors.New(plan.Summary + ": repeat with --yes"), 1})
				}
				d, err := admin.CompareMaps.Do(ctx, client)
				if err != nil {
					return err
				}
				arrived()
				found = append(found, cutover.CheckDifferences(d)...)
			}
			if *line != "" {
				backends, err = backendNames(ctx, cmd, client)
			}
			if len(backends) > 1 && !strings.Contains(*line, "{server}") {
				return usageError{fmt.Errorf("--exec would query the same host for all %d backends: put {server} where the backend's name belongs", len(backends))}
			}
			return err
		})
		for _, server := range backends {
			if err != nil {
				break
			}
			var more []admin.Obstacle
			more, err = c.checkBackend(cmd, server, *line, *limit)
			found = append(found, more...)
		}
		if err != nil {
			return c.unasked(err)
		}
		found = cutover.Merge(found)
		t := output.Table{}
		for _, o := range found {
			t.Row(o.Level, o.Subject, o.Detail, o.Next)
		}
		if err := c.show(cmd, found, t); err != nil {
			return err
		}
		if cutover.Blocked(found) {
			return exitCode(1)
		}
		return nil
	}
	return cmd
}

// checkBackend runs the check of one backend through the operator's command.
func (c *ctl) checkBackend(cmd *cobra.Command, server, line string, limit time.Duration) ([]admin.Obstacle, error) {
	if !plainHost.MatchString(server) {
		return nil, fmt.Errorf("server name %q is not safe to use in a command line", server)
	}
	cmd.PrintErrln("asking " + server)
	check := cutover.BackendCheck{Server: server, Command: line, Timeout: limit,
		Shell: func(ctx context.Context, script string) (string, string) {
			return runScript(ctx, strings.ReplaceAll(line, "{server}", server), script)
		},
		Node: func(f func(context.Context, *admin.Client, func()) error) error {
			return c.stream(cmd, migrateSilence, f)
		},
	}
	return check.Run(cmd.Context())
}

// runScript runs a command line with a script on its standard input. diagnosis explains an incomplete output.
func runScript(ctx context.Context, line, script string) (stdout, diagnosis string) {
	shell := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	shell.Stdin = strings.NewReader(script)
	var stderr tail
	shell.Stderr = &stderr
	shell.WaitDelay = time.Second
	out, err := shell.Output()
	if err == nil {
		err = errors.New("the command did not run the script on its standard input")
	}
	return string(out), fmt.Sprintf("%v: %s", err, strings.TrimSpace(string(stderr)))
}
