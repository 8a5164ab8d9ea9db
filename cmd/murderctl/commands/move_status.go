package commands

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"murder/cluster/admin"
	"murder/cluster/moves/move"
	"murder/cmd/murderctl/output"
	"murder/internal/config"
)

const defaultMovesListed = 20

func newMoveStatus(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "status [PLAN]", Aliases: []string{"list"}, Short: "List the plans, or show the progress of one", Args: cobra.MaximumNArgs(1),
		Long: "For a plan, failed and running moves are listed first. Exit code 0: no move has failed; 1: a move\n" +
			"needs attention; 2: the node could not be queried.",
		Example: "  murderctl move status\n" +
			"  murderctl move status 17 --watch",
	}
	watch := cmd.Flags().Bool("watch", false, "show the progress until the plan has finished")
	limit := cmd.Flags().Int("limit", defaultMovesListed, "`number` of moves to list")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) == 0 && *watch:
			return usageError{errors.New("--watch needs the number of a plan")}
		case len(args) == 0:
			return c.listPlans(cmd)
		case *watch:
			return c.watchPlan(cmd, args[0], *limit)
		}
		p, err := c.fetchPlan(cmd, args[0], *limit)
		if err != nil {
			return err
		}
		return c.showPlan(cmd, p)
	}
	return cmd
}

func (c *ctl) listPlans(cmd *cobra.Command) error {
	return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
		plans, err := move.ListPlans.Do(ctx, client)
		if err != nil {
			return codedError{err, 2}
		}
		if err := c.show(cmd, plans, plansTable(plans)); err != nil {
			return err
		}
		for _, p := range plans {
			if p.Failed > 0 {
				return exitCode(1)
			}
		}
		return nil
	})
}

func plansTable(plans []move.PlanStatus) output.Table {
	t := output.Table{Head: []string{"PLAN", "STATE", "DONE", "FAILED", "SIZE", "STARTED", "BY", "TITLE"}}
	for _, p := range plans {
		t.Row(p.ID, p.State, fmt.Sprintf("%d/%d", p.Done, p.Total), p.Failed, byteSize(p.Bytes), p.Created.Local().Format(time.DateTime), p.By, p.Title)
	}
	return t
}

func (c *ctl) fetchPlan(cmd *cobra.Command, id string, limit int) (p move.PlanStatus, err error) {
	err = c.ask(cmd, func(ctx context.Context, client *admin.Client) (err error) {
		p, err = move.GetPlan.At(id).With("limit", strconv.Itoa(limit)).Do(ctx, client)
		return err
	})
	if refusal, ok := errors.AsType[*admin.Error](err); err != nil && !(ok && refusal.Code == http.StatusConflict) {
		err = codedError{err, 2}
	}
	return p, err
}

// showPlan prints a plan, and returns exit code 1 if a move needs attention.
func (c *ctl) showPlan(cmd *cobra.Command, p move.PlanStatus) error {
	c.done(cmd, "plan %d   %s   by %s   %s\n%s", p.ID, p.Title, p.By, p.State, progressLine(p))
	if p.Done > 0 && p.HoldLongestSeconds > 0 {
		c.done(cmd, "without access: median %s, longest %s", span(p.HoldMedianSeconds), span(p.HoldLongestSeconds))
	}
	t := output.Table{Head: []string{"MOVE", "NAME", "FROM", "TO", "STEP", "COPIED", "SINCE", "DETAIL"}}
	for _, m := range p.Moves {
		since, detail := "", m.Error
		if !m.Since.IsZero() {
			since = span(time.Since(m.Since).Seconds())
		}
		if m.Next != "" {
			detail += "; then: " + m.Next
		}
		t.Row(m.ID, m.Name, m.From, m.To, m.Step, byteSize(m.BytesDone)+" of "+byteSize(m.Bytes), since, detail)
	}
	if len(p.Moves) > 0 || !output.Format(c.format).ForPeople() {
		if err := c.show(cmd, p, t); err != nil {
			return err
		}
	}
	for _, m := range p.Moves {
		for _, note := range m.Notes {
			c.done(cmd, "note: %s %s", m.Name, note)
		}
	}
	if p.Omitted > 0 && len(p.Moves) > 0 {
		c.done(cmd, "and %d more: murderctl move status %d --limit %d", p.Omitted, p.ID, p.Total)
	}
	if p.Failed > 0 {
		return exitCode(1)
	}
	return nil
}

func progressLine(p move.PlanStatus) string {
	line := fmt.Sprintf("%d of %d moved, %s of %s", p.Done, p.Total, byteSize(p.BytesDone), byteSize(p.Bytes))
	if p.Failed > 0 {
		line += fmt.Sprintf(", %d failed", p.Failed)
	}
	if p.Aborted > 0 {
		line += fmt.Sprintf(", %d aborted", p.Aborted)
	}
	switch {
	case p.Finished():
	case p.State == move.PlanSleeping:
		line += ", waiting for the window " + p.Limits.Window
	case p.State != move.PlanRunning:
		line += ", " + p.State
	case p.StartsInSeconds >= 1:
		line += ", next move in " + span(p.StartsInSeconds)
	case p.SecondsLeft != nil && p.BusySeconds > 0:
		line += fmt.Sprintf(", %s/s, %s left", byteSize(uint64(float64(p.BytesDone)/p.BusySeconds)), span(math.Ceil(*p.SecondsLeft)))
	}
	return line
}

// watchPlan shows the progress until a plan has finished: a bar on a terminal, otherwise a line now and then. It outlasts
// a restart of the node.
func (c *ctl) watchPlan(cmd *cobra.Command, id string, limit int) error {
	const patience, lineEvery = time.Minute, 10 * time.Second
	out, width := output.Unescaped(cmd.ErrOrStderr()), 0
	if f, ok := out.(*os.File); ok {
		width, _, _ = term.GetSize(int(f.Fd()))
	}
	erase := func() {
		if width > 0 {
			fmt.Fprint(out, "\r\033[K")
		}
	}
	var answered, printed time.Time
	var reported string
	for interval := 50 * time.Millisecond; ; interval = min(interval*5/4, time.Second) {
		p, err := c.fetchPlan(cmd, id, limit)
		erase()
		switch {
		case err != nil && (cmd.Context().Err() != nil || time.Since(answered) > patience):
			return err
		case err != nil:
		case p.Finished():
			return c.showPlan(cmd, p)
		default:
			answered = time.Now()
			if problem := firstProblem(p); problem != "" && problem != reported {
				reported = problem
				cmd.PrintErrln(problem)
			}
			if width > 0 {
				line := bar(p.BytesDone, p.Bytes) + " " + output.Text(progressLine(p))
				fmt.Fprint(out, line[:min(len(line), width-1)])
			} else if time.Since(printed) >= lineEvery {
				printed = time.Now()
				cmd.PrintErrln(progressLine(p))
			}
		}
		select {
		case <-time.After(interval):
		case <-cmd.Context().Done():
			erase()
			return fmt.Errorf("interrupted; plan %s continues: murderctl move status %[1]s --watch", id)
		}
	}
}

// firstProblem says why a move waits for another attempt.
func firstProblem(p move.PlanStatus) string {
	for _, m := range p.Moves {
		if m.Error != "" && m.Step == move.StepWaiting && p.State == move.PlanRunning {
			return fmt.Sprintf("%s will be tried again: %s", m.Name, m.Error)
		}
	}
	return ""
}

func bar(done, total uint64) string {
	const width = 20
	filled := int(min(float64(done)/float64(max(total, 1)), 1) * width)
	return "[" + strings.Repeat("#", filled) + strings.Repeat("-", width-filled) + "]"
}

func newMoveShow(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "show MOVE", Short: "Show one move", Args: cobra.ExactArgs(1),
		Long: "MOVE is a number such as 17.3, or a user or shared mailbox for their latest move. The exit codes are\n" +
			"those of murderctl move status.",
		Example: "  murderctl move show jane\n" +
			"  murderctl move show 17.3",
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := c.fetchPlan(cmd, args[0], 1)
			if err != nil {
				return err
			}
			if _, err := strconv.Atoi(args[0]); err == nil && p.Total != 1 {
				return usageError{fmt.Errorf("%s is a plan with %d moves: murderctl move status %[1]s lists them", args[0], p.Total)}
			}
			m := p.Moves[0]
			var t output.Table
			row := func(key string, value any, present bool) {
				if present {
					t.Row(key, value)
				}
			}
			row("move", fmt.Sprintf("%s of plan %d (%s, by %s)", m.ID, p.ID, p.Title, p.By), true)
			row("name", m.Name, true)
			row("from", m.From, true)
			row("to", m.To, true)
			row("partition", m.Partition, m.Partition != "")
			row("step", m.Step, true)
			row("since", m.Since.Local().Format(time.DateTime), !m.Since.IsZero())
			row("worker", m.Worker, m.Worker != "")
			row("attempts", m.Attempts, m.Attempts > 1)
			row("copied", byteSize(m.BytesDone)+" of "+byteSize(m.Bytes), true)
			row("without access", span(m.HoldSeconds), m.HoldSeconds > 0)
			row("old files until", m.LeftoversUntil.Local().Format(time.DateTime), !m.LeftoversUntil.IsZero())
			for _, note := range m.Notes {
				row("note", m.Name+" "+note, true)
			}
			row("error", m.Error, m.Error != "")
			row("next", m.Next, m.Next != "")
			if err := c.show(cmd, m, t); err != nil || m.Next == "" {
				return err
			}
			return exitCode(1)
		},
	}
}

func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// span prints seconds with the precision that a person wants.
func span(seconds float64) string {
	switch s := int(seconds); {
	case s < 10:
		return strconv.FormatFloat(math.Round(max(seconds, 0)*10)/10, 'f', -1, 64) + " s"
	case s < 120:
		return fmt.Sprintf("%d s", s)
	case s < 2*3600:
		return fmt.Sprintf("%d min", (s+30)/60)
	default:
		return fmt.Sprintf("%d h %d min", s/3600, s%3600/60)
	}
}

// byteSize prints a size in decimal units.
func byteSize(n uint64) string {
	value, unit := float64(n), 0
	for ; value >= 999.5 && unit < 5; unit++ {
		value /= 1000
	}
	return fmt.Sprintf("%.3g %s", value, [...]string{"B", "kB", "MB", "GB", "TB", "PB"}[unit])
}

// byteRate is a flag in bytes per second.
type byteRate uint64

func (r *byteRate) Type() string { return "rate" }

func (r *byteRate) String() string {
	if *r == 0 {
		return ""
	}
	return byteSize(uint64(*r)) + "/s"
}

func (r *byteRate) Set(text string) error {
	var rate config.Rate
	if rate.UnmarshalText([]byte(text)) != nil || rate < config.MinRate {
		return errors.New("want at least 1kB/s, written like 40MB/s")
	}
	*r = byteRate(rate)
	return nil
}
