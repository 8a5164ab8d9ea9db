package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/pairs/switchover"
	"murder/cmd/murderctl/output"
)

func newBackendSwitchOver(c *ctl) *cobra.Command {
	var opts pairOptions
	req := &opts.switchover
	cmd := &cobra.Command{
		Use: "switch-over BACKEND", Aliases: []string{"switchover"}, Short: "Swap a running backend with its replica, for maintenance",
		Long: "Compares both servers, makes the users wait for a few seconds, and points the map to the replica.\n" +
			"No message is lost. The backend becomes the replica; to swap back, name the other server. If the\n" +
			"switchover cannot finish, the roles stay. It continues if this command or a coordinator is lost;\n" +
			"repeat the command to follow it. Run it on a coordinator.\n\n" +
			"With --zone, all backends of a zone switch over concurrently, after one plan. A blocked backend does\n" +
			"not stop the others, but the exit code is 1. \"backend return --zone\" brings the users back.",
		Example: "  murderctl backend switch-over be1.example.org\n" +
			"  murderctl backend switch-over be1.example.org --yes\n" +
			"  murderctl backend switch-over --zone north --yes",
	}
	opts.yes = yesFlag(cmd)
	cmd.Flags().BoolVar(&opts.detach, "detach", false, "exit once the work has started")
	cmd.Flags().BoolVar(&req.Now, "now", false, "skip or end the wait for move.settle; safe if all mail arrives through frontends")
	cmd.Flags().BoolVar(&req.Cancel, "cancel", false, "stop a switchover that has not switched yet")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Backend, req.By = args[0], operatorName()
		report, err := post(c, cmd, switchover.Swap, *req)
		if err == nil && !req.Cancel {
			plan := switchoverPlan(report)
			if err = c.confirm(cmd, *opts.yes, &plan, report); err == nil && report.Job == 0 {
				req.Apply = true
				report, err = post(c, cmd, switchover.Swap, *req)
			}
		}
		if err != nil {
			return err
		}
		if !opts.detach {
			if report.Status, err = c.followSwitchover(cmd, report.Status); err != nil {
				return fmt.Errorf("%w; the switchover continues: repeat the command to follow it, or add --cancel to stop it", err)
			}
		}
		if err := c.show(cmd, report, output.Table{Foot: describeSwitchover(report.Status)}); err != nil || opts.detach {
			return err
		}
		return switchoverVerdict(report.Status, req.Cancel)
	}
	c.acceptZone(cmd, &opts, "switch over all backends in this `zone`, instead of BACKEND")
	return c.reportsChange(cmd, func(args []string) (bool, error) {
		if len(args) == 0 || req.Cancel {
			return false, usageError{errors.New("--check works with neither --zone nor --cancel")}
		}
		pair, err := c.activePair(cmd, args[0])
		return !strings.EqualFold(pair.Replica, args[0]), err
	})
}

func switchoverPlan(report switchover.Report) admin.Plan {
	return admin.Plan{Subject: report.Backend, Summary: report.Plan, Changes: []admin.Change{{Action: "switch-over", From: report.Backend, To: report.Replica}}}
}

// switchoverVerdict returns what a finished switchover has left undone.
func switchoverVerdict(s switchover.Status, canceled bool) error {
	switch {
	case !s.Switched && !canceled:
		return codedError{errors.New(cmp.Or(s.Error, "the switchover was canceled")), 1}
	case s.Warning != "":
		return codedError{errors.New(s.Warning), 1}
	}
	return nil
}

func describeSwitchover(s switchover.Status) string {
	switch {
	case s.Finished && !s.Switched:
		return "the switchover of " + s.Backend + " has not swapped the servers"
	case s.Finished:
		text := fmt.Sprintf("the users are on %s, and %s is its replica", s.Replica, s.Backend)
		if s.PauseSeconds > 0 {
			text += fmt.Sprintf("; they waited for %.1f s", s.PauseSeconds)
		}
		if s.Merged > 0 {
			text += fmt.Sprintf("; %d mailboxes were changed past the frontends, and have been merged", s.Merged)
		}
		return text
	case !s.StartsAt.IsZero():
		return "waiting for MTA queues until " + s.StartsAt.Local().Format(time.TimeOnly) + "; if all mail arrives through frontends, repeat it with --now"
	case s.Step == "":
		return "waiting to start"
	case s.Switched:
		return fmt.Sprintf("switched; checking %s: %d of %d mailboxes", s.Backend, s.Compared, s.Mailboxes)
	case s.Step == "holding":
		return "holding the users"
	case s.Compared >= s.Mailboxes && s.Error == "":
		return "comparing quotas, subscriptions and seen flags"
	case s.Error != "":
		return fmt.Sprintf("comparing again: %d of %d mailboxes (%s)", s.Compared, s.Mailboxes, s.Error)
	}
	return fmt.Sprintf("comparing: %d of %d mailboxes", s.Compared, s.Mailboxes)
}

// followSwitchover reports a switchover's progress until it has finished.
func (c *ctl) followSwitchover(cmd *cobra.Command, s switchover.Status) (switchover.Status, error) {
	for shown := ""; !s.Finished; {
		if text := describeSwitchover(s); text != shown {
			cmd.PrintErrln(text)
			shown = text
		}
		select {
		case <-time.After(c.pollInterval()):
		case <-cmd.Context().Done():
			return s, errors.New("interrupted")
		}
		var list []switchover.Status
		err := c.ask(cmd, func(ctx context.Context, client *admin.Client) (err error) {
			list, err = switchover.List.Do(ctx, client)
			return err
		})
		if err != nil {
			return s, err
		}
		switch i := slices.IndexFunc(list, func(o switchover.Status) bool { return o.Backend == s.Backend }); {
		case i < 0 || list[i].Job < s.Job: // not applied there yet
		case list[i].Job > s.Job:
			return s, errors.New("another switchover has started since")
		case !s.StartsAt.IsZero() && list[i].StartsAt.Sub(s.StartsAt).Abs() < time.Minute: // the estimate varies slightly
		default:
			s = list[i]
		}
	}
	return s, nil
}
