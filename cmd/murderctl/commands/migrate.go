package commands

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backup"
	"murder/cluster/migration/cutover"
	"murder/cmd/murderctl/output"
)

func newMigrate(c *ctl) *cobra.Command {
	cmd := group("migrate", "Migrate from a running Cyrus Murder, with rollback",
		newMigrateStatus(c), newMigrateCheck(c), newMigrateRedirect(c),
		newMigrateStep(c, admin.MigrateFollow, &cobra.Command{
			Short: "Replicate from the old MUPDATE master, which stays authoritative",
			Long: "Imports the old master's map, then every change. Writes that backends send to this cluster are\n" +
				"forwarded to the old master, so you can switch backends one by one, in either direction. Every\n" +
				"coordinator needs a [migration] section in its configuration.",
			Example: "  murderctl migrate follow\n" +
				"  murderctl migrate follow --yes",
		}),
		newMigrateStep(c, admin.MigrateTakeover, &cobra.Command{
			Short: "Make this cluster authoritative, and keep the old master up to date",
			Long: "Writes pause for less than a second. The old master receives every change, so \"migrate rollback\"\n" +
				"works at any time.",
			Example: "  murderctl migrate takeover\n" +
				"  murderctl migrate takeover --yes",
		}),
		newMigrateStep(c, admin.MigrateRollback, &cobra.Command{
			Short: "Make the old master authoritative again",
			Long:  "The old master first receives the changes that it has missed. The backends need no reconfiguration.",
			Example: "  murderctl migrate rollback\n" +
				"  murderctl migrate rollback --yes",
		}),
		newMigrateStep(c, admin.MigrateFinalize, &cobra.Command{
			Short: "Finish the migration and stop updating the old master",
			Long:  "After this, a rollback is no longer possible.",
			Example: "  murderctl migrate finalize\n" +
				"  murderctl migrate finalize --yes",
		}),
		newMigrateStep(c, admin.MigrateAbort, &cobra.Command{
			Short: "Cancel the migration and stop following the old master",
			Long:  "Switch all backends back to the old master first. This cluster keeps the map that it has imported.",
			Example: "  murderctl migrate abort\n" +
				"  murderctl migrate abort --yes",
		}),
	)
	cmd.Long = "A migration has three steps. After \"follow\", this cluster replicates from the old MUPDATE master.\n" +
		"After \"takeover\", this cluster is authoritative and keeps the old master up to date. After\n" +
		"\"finalize\", the old master is no longer needed. Until then, one command rolls back.\n\n" +
		"Commands that change something show a plan, and apply it with --yes. They exit with 0 on success, 1\n" +
		"if something blocks the step, and 2 if no node responded."
	return cmd
}

// newMigrateStep is a command that changes the phase.
func newMigrateStep(c *ctl, do string, cmd *cobra.Command) *cobra.Command {
	req := admin.MigrationRequest{By: operatorName()}
	cmd.Use, cmd.Args = do, cobra.NoArgs
	f := cmd.Flags()
	yes := yesFlag(cmd)
	file := new(string)
	switch do {
	case admin.MigrateFollow:
		f.BoolVar(&req.AllowShrink, "allow-shrink", false, "import the old master's map even if it lacks most of the records here")
	case admin.MigrateTakeover:
		f.BoolVar(&req.OldIsGone, "old-is-gone", false, "the old master is permanently down: continue from the last state received")
		f.StringVar(file, "backup", "before-takeover-{index}.snapshot", "`file` for the backup that is saved first; \"\" for none")
	case admin.MigrateRollback:
		f.BoolVar(&req.AcceptOld, "accept-old", false, "accept the old master's map as it is, after it has run without this cluster")
		f.BoolVar(&req.AllowShrink, "allow-shrink", false, "with --accept-old: even if it lacks most of the records here")
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *file == stdio {
			return usageError{errors.New("--backup needs a regular file, not standard output")}
		}
		begun := false
		err := c.stream(cmd, migrateSilence, func(ctx context.Context, client *admin.Client, arrived func()) error {
			a, err := cutover.PlanStep(ctx, client, do, req)
			switch {
			case err != nil:
				return c.showRefusal(ctx, cmd, client, err)
			case a.Applied: // before
				return c.showStep(cmd, a)
			}
			arrived()
			if err := c.mayStep(cmd, req, a, *yes); err != nil {
				return err
			}
			if err := backupFirst(ctx, cmd, client, *file, req.OldIsGone, arrived); err != nil {
				return err
			}
			req.Apply, req.Index = true, a.Index
			stop := c.follow(ctx, cmd, client, arrived)
			begun = true
			a, err = admin.MigrationStep(do).Call(ctx, client, req)
			if err == nil && a.Applied && a.Status.Phase == admin.PhaseFollow {
				a.Status, err = awaitMap(ctx, client, a.Status)
			}
			stop()
			if err != nil {
				return c.showRefusal(ctx, cmd, client, err)
			}
			begun = false
			if !a.Applied { // something has come up since the plan
				a.Plan = nil
				return c.mayStep(cmd, req, a, false)
			}
			return c.showStep(cmd, a)
		})
		if begun && !errors.As(err, new(*admin.Error)) { // Ctrl-C, or the node is gone
			err = fmt.Errorf("%w; the step may have succeeded anyway: murderctl migrate status shows the phase", err)
		}
		return c.unasked(err)
	}
	return cmd
}

// mayStep shows a plan and what stands against it, and is an error if it is not to be carried out.
func (c *ctl) mayStep(cmd *cobra.Command, req admin.MigrationRequest, a admin.MigrationAnswer, yes bool) error {
	for _, line := range a.Plan {
		cmd.PrintErrln(line)
	}
	for _, o := range a.Obstacles {
		cmd.PrintErrln(obstacleLine(o))
	}
	plan := admin.Plan{Command: "migrate " + cmd.Name(),
		Changes: []admin.Change{{Action: cmd.Name(), Name: a.Status.Master, From: a.Status.Phase, Index: a.Index}}}
	for _, option := range []struct {
		set  bool
		flag string
	}{{req.OldIsGone, "--old-is-gone"}, {req.AcceptOld, "--accept-old"}, {req.AllowShrink, "--allow-shrink"}} {
		if option.set { // an obstacle suggests these, and following it must not count as a changed plan
			plan.Subject = strings.TrimSpace(plan.Subject + " " + option.flag)
		}
	}
	if cutover.Blocked(a.Obstacles) {
		return c.printPlan(cmd, plan, a, codedError{errors.New("nothing was done: fix the problems listed above"), 1})
	}
	return c.decide(cmd, yes, &plan, a)
}

// showRefusal gives scripts the leader's refusal of a step in the shape of any other obstacle. It returns err.
func (c *ctl) showRefusal(ctx context.Context, cmd *cobra.Command, client *admin.Client, err error) error {
	var refusal *admin.Error
	if output.Format(c.format) != output.JSONFormat || !errors.As(err, &refusal) || refusal.Code >= 500 {
		return err
	}
	status, unknown := admin.GetMigration.Do(ctx, client)
	if unknown != nil {
		return err
	}
	return errors.Join(err, c.showStep(cmd, admin.MigrationAnswer{Plan: []string{}, Index: status.Index, Status: status,
		Obstacles: []admin.Obstacle{{Level: admin.ObstacleStop, Detail: refusal.Message, Next: refusal.Hint}}}))
}

// goneLimit is how long a backup may keep users waiting whose master is dead: it may not be possible without him.
const goneLimit = 3 * time.Second

func backupFirst(ctx context.Context, cmd *cobra.Command, client *admin.Client, file string, oldIsGone bool, arrived func()) error {
	if file == "" {
		return nil
	}
	if oldIsGone {
		limited, cancel := context.WithTimeout(ctx, goneLimit)
		defer cancel()
		ctx = limited
	}
	s, err := backup.Save(file, backupSource(ctx, client, arrived))
	switch {
	case err == nil:
		cmd.PrintErrln("backup in " + s.File)
	case oldIsGone:
		cmd.PrintErrln("warning: there is no backup: " + err.Error())
	default:
		return codedError{fmt.Errorf("nothing was done: %w; use --backup to choose another file", err), 1}
	}
	return nil
}

// migrateSilence is how long a node may say nothing: it gives a sign every few seconds while it works.
const migrateSilence = time.Minute

// unasked gives an error the exit code 2 if no node has answered what was asked.
func (c *ctl) unasked(err error) error {
	var answer *admin.Error
	switch {
	case err == nil, errors.As(err, new(usageError)), errors.As(err, new(exitCode)), errors.As(err, new(codedError)):
		return err
	case errors.As(err, &answer) && answer.Code < 500:
		return err
	}
	return codedError{err, 2}
}

func obstacleLine(o admin.Obstacle) string {
	line := o.Level + "  "
	if o.Subject != "" && !strings.Contains(o.Detail, o.Subject) {
		line += o.Subject + ": "
	}
	line += o.Detail
	if o.Next != "" {
		line += " -> " + o.Next
	}
	return line
}

func (c *ctl) showStep(cmd *cobra.Command, a admin.MigrationAnswer) error {
	var t output.Table
	switch {
	case output.Format(c.format) == output.PlainFormat:
		t.Row(a.Status.Phase, a.Index, a.Applied)
	case a.Held > 0:
		t.Foot = fmt.Sprintf("done; writes were held for %v", a.Held.Round(time.Millisecond))
	case a.Applied:
		t.Foot = strings.Join(a.Plan, "\n")
	}
	if a.Applied {
		switch a.Status.Phase {
		case admin.PhaseFollow:
			if s := a.Status; cmd.Name() == admin.MigrateFollow && s.Stream == admin.StreamFollowing {
				t.Foot += fmt.Sprintf("\n%d records match those at %s", s.Rows, s.Master)
			}
			t.Foot += "\nthe old master is authoritative; murderctl migrate status shows the next step"
		case admin.PhaseLead:
			t.Foot += "\nthis cluster is authoritative and keeps the old master up to date. To roll back: murderctl migrate rollback"
		}
	}
	return c.show(cmd, a, t)
}
