package commands

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/moves/move"
	"murder/cmd/murderctl/output"
)

func newMove(c *ctl) *cobra.Command {
	return group("move", "Move users and shared mailboxes between backends",
		newMoveUser(c), newMoveMailbox(c), newMoveStatus(c), newMoveShow(c),
		newMoveControl(c, move.Pause, "PLAN", "Pause a plan",
			"No further move starts, and copying stops. A move that is switching finishes. Copies are kept, and\n"+
				"the old files of moved users are not removed until the plan is resumed."),
		newMoveControl(c, move.Resume, "PLAN", "Resume a paused plan", "Copying continues where it stopped."),
		newMoveControl(c, move.Retry, "PLAN|MOVE", "Try failed moves again", "Gives one failed move, or all failed moves of a plan, three new attempts."),
		newMoveControl(c, move.Abort, "PLAN|MOVE", "Cancel the moves that are not done",
			"The users stay on their backends, and their copies are removed from the target. A move that is\n"+
				"switching finishes. A suspect move is closed: the user stays on the target, and the source keeps\n"+
				"its files. To reverse moves that are done, use murderctl move undo."),
		newMoveUndo(c))
}

const moveHelp = "The plan is stored in the cluster and continues if this command is interrupted or a coordinator\n" +
	"fails. Run this on a coordinator. Exit code 0: done; 1: refused, or a move needs attention."

func newMoveUser(c *ctl) *cobra.Command {
	var q move.Query
	cmd := &cobra.Command{
		Use: "user USER... --to BACKEND", Short: "Move users to another backend",
		Long: "Copies the user's mail while they keep working, and then switches backends. During the switch,\n" +
			"usually about a second, commands, logins and deliveries wait. IMAP sessions stay open; POP3 and\n" +
			"ManageSieve sessions are closed.\n\n" + moveHelp,
		Example: "  murderctl move user jane --to be4.example.org\n" +
			"  murderctl move user jane --to be4.example.org --family --yes\n" +
			"  murderctl move user --file sales.csv --to be4.example.org",
	}
	cmd.Flags().BoolVar(&q.Family, "family", false, "also move the users who share folders with them")
	file := listFlag(cmd)
	return c.moveCommand(cmd, &q, func(args []string) error {
		list, err := readList(cmd, *file, args)
		for _, row := range list.Rows {
			q.Users = append(q.Users, row.Name)
			if row.Line > 0 {
				q.Lines = append(q.Lines, row.Line)
			}
		}
		return err
	})
}

func newMoveMailbox(c *ctl) *cobra.Command {
	var q move.Query
	cmd := &cobra.Command{
		Use: "mailbox MAILBOX... --to BACKEND", Short: "Move shared mailboxes to another backend", Args: cobra.MinimumNArgs(1),
		Long:    "Moves each shared mailbox and those below it. Write NAME as murderctl mailbox list shows it.\n\n" + moveHelp,
		Example: "  murderctl move mailbox projects.apollo --to be4.example.org --yes",
	}
	cmd.Flags().BoolVar(&q.Only, "only", false, "leave the mailboxes below NAME where they are")
	return c.moveCommand(cmd, &q, func(args []string) error { q.Mailboxes = args; return nil })
}

func newMoveUndo(c *ctl) *cobra.Command {
	var q move.Query
	var plan uint32
	cmd := &cobra.Command{
		Use: "undo MOVE | --plan PLAN", Short: "Move users back to where they came from", Args: cobra.MaximumNArgs(1),
		Long: "An undo is a new move in the other direction, so mail that has arrived since is kept. Users who\n" +
			"have moved on are listed and left alone. MOVE is a number such as 17.3, a user or a mailbox.\n\n" + moveHelp,
		Example: "  murderctl move undo jane\n" +
			"  murderctl move undo --plan 17 --yes",
	}
	cmd.Flags().Uint32Var(&plan, "plan", 0, "reverse all moves of the plan with this `number`")
	return c.moveCommand(cmd, &q, func(args []string) error {
		if (plan == 0) == (len(args) == 0) {
			return usageError{errors.New("name either one move, or a plan with --plan")}
		}
		if q.Undo = strconv.Itoa(int(plan)); plan == 0 {
			q.Undo = args[0]
		}
		return nil
	})
}

// moveCommand completes a command that shows the moves of a query, and starts them with --yes.
func (c *ctl) moveCommand(cmd *cobra.Command, q *move.Query, readArgs func([]string) error) *cobra.Command {
	if cmd.Name() != "undo" {
		cmd.Flags().StringVar(&q.To, "to", "", "target `backend`")
		cmd.Flags().StringVar(&q.Partition, "partition", "", "`name` of the partition at the target (default: the same as at the source)")
		cmd.MarkFlagsOneRequired("to")
	}
	flags, yes := moveFlags(cmd), yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := readArgs(args); err != nil {
			return err
		}
		file, _ := cmd.Flags().GetString("file") // only "move user" has it
		q.Options = flags.Options
		var started move.PlanStatus
		err := c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, arrived func()) error {
			preview, err := move.PreviewPlan.Call(ctx, client, *q)
			if err != nil {
				return listRefused(file, err)
			}
			arrived()
			plan := admin.Plan{Subject: strings.Join(append(args, q.Undo+file), " "), Summary: describeMoves(preview)}
			req := move.Submission{Options: flags.Options}
			req.Title, req.By = preview.Title, operatorName()
			for _, m := range preview.Moves {
				req.Moves = append(req.Moves, m.Request)
				plan.Changes = append(plan.Changes, admin.Change{Action: "move", Name: string(m.Name), From: string(m.From), To: strings.TrimSuffix(string(m.To)+"!"+m.Partition, "!")})
			}
			if err := c.confirm(cmd, *yes, &plan, preview); err != nil {
				return err
			}
			started, err = move.SubmitPlan.Call(ctx, client, req)
			return err
		})
		if err != nil {
			return err
		}
		return c.followPlan(cmd, started, flags)
	}
	return cmd
}

const maxMovesShown = 50

func describeMoves(p move.Preview) string {
	var b strings.Builder
	var bytes uint64
	for i, m := range p.Moves {
		if bytes += m.Size; i < maxMovesShown {
			fmt.Fprintf(&b, "%s   %s -> %s   %s, %s\n", m.Display, m.From, m.To, counted(m.Folders, "folder"), byteSize(m.Size))
		}
	}
	if more := len(p.Moves) - maxMovesShown; more > 0 {
		fmt.Fprintf(&b, "and %d more; -o json lists all\n", more)
	}
	for _, note := range p.Notes {
		b.WriteString("note: " + note + "\n")
	}
	fmt.Fprintf(&b, "%s, %s", counted(len(p.Moves), "move"), byteSize(bytes))
	if p.CopySeconds > 0 {
		fmt.Fprintf(&b, ": at least %s of copying", span(p.CopySeconds))
	}
	return b.String()
}

// planFlags are the flags of every command that starts a plan.
type planFlags struct {
	move.Options
	detach bool
}

const byDayHelp = "copy folders with over 5,000 messages at any time, not only in the window or from 01:00 to 05:00"

const syncLogHelp = "confirm that no backend has replication settings or a sync log for its former replica"

func moveFlags(cmd *cobra.Command) *planFlags {
	p, f := new(planFlags), cmd.Flags()
	f.StringVar(&p.Window, "window", "", "move only between these `times`, such as 22:00-06:00, in the leader's time zone")
	f.Var((*byteRate)(&p.Rate), "rate", "copy at most this much from one backend and to one, such as 40MB/s (default: move.rate)")
	f.Uint32Var(&p.PerHour, "per-hour", 0, "start at most this `number` of moves in an hour")
	f.Uint32Var(&p.Parallel, "parallel", 0, "`number` of moves at a time (default 8)")
	f.Uint32Var(&p.PerBackend, "per-backend", 0, "`number` of moves at a time from one backend, and to one (default 2)")
	f.BoolVar(&p.Now, "now", false, "do not wait for move.settle; safe if all mail arrives through frontends")
	f.BoolVar(&p.ByDay, "by-day", false, byDayHelp)
	f.BoolVar(&p.Plain, "plain", false, "do not copy first: users have no access while their mail is copied")
	f.BoolVar(&p.DiscardCopy, "discard-copy", false, "permanently delete a copy that the target already has, if the source has all its mail")
	f.BoolVar(&p.SyncLogCleared, "sync-log-cleared", false, syncLogHelp)
	f.BoolVar(&p.detach, "detach", false, "return once the plan has started")
	return p
}

// followPlan reports a plan that has just started and, without --detach, watches it to its end.
func (c *ctl) followPlan(cmd *cobra.Command, p move.PlanStatus, flags *planFlags) error {
	c.planDone(cmd) // whatever becomes of the moves
	cmd.PrintErrf("plan %d has started and continues without this command: murderctl move status %[1]d --watch\n", p.ID)
	if flags.detach {
		return c.showPlan(cmd, p)
	}
	return c.watchPlan(cmd, strconv.Itoa(int(p.ID)), defaultMovesListed)
}

func newMoveControl(c *ctl, action, arg, short, long string) *cobra.Command {
	req := move.Control{Action: action}
	cmd := &cobra.Command{Use: action + " " + arg, Short: short, Long: long, Args: cobra.ExactArgs(1), Example: "  murderctl move " + action + " 17"}
	if action == move.Retry {
		cmd.Flags().StringVar(&req.Partition, "partition", "", "use the partition with this `name` at the target")
		cmd.Flags().BoolVar(&req.DiscardCopy, "discard-copy", false, "permanently delete a copy at the target that the move has not made, if the source has all its mail")
		cmd.Flags().BoolVar(&req.Force, "force", false, "with --discard-copy, for one move: even if the copy has mail that exists nowhere else")
		cmd.Flags().BoolVar(&req.SyncLogCleared, "sync-log-cleared", false, syncLogHelp)
		cmd.Flags().BoolVar(&req.ByDay, "by-day", false, byDayHelp)
		cmd.Example += "\n  murderctl move retry 17.3 --partition ssd"
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.ID, req.By = args[0], operatorName()
		return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) error {
			p, err := move.ControlPlan.Call(ctx, client, req)
			if err != nil {
				return err
			}
			if output.Format(c.format).ForPeople() {
				c.done(cmd, "plan %d is %s: murderctl move status %[1]d --watch", p.ID, p.State)
				return nil
			}
			return c.show(cmd, p, plansTable([]move.PlanStatus{p}))
		})
	}
	return cmd
}
