package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/moves/drain"
	"murder/cluster/moves/move"
	"murder/cmd/murderctl/output"
)

const familyHelp = "Users who share folders or calendars stay together, and the frontends' placement rules apply.\n"

func newBackendDrain(c *ctl) *cobra.Command {
	q := drain.Query{Goal: drain.Drain}
	cmd := &cobra.Command{
		Use: "drain BACKEND", Short: "Move all users and shared mailboxes off a backend", Args: cobra.ExactArgs(1),
		Long: "Spreads them over the least used backends, and places no new users on BACKEND from then on.\n" + familyHelp +
			"What cannot be moved is listed, and the exit code is then 1.\n\n" + moveHelp,
		Example: "  murderctl backend drain be1.example.org --window 22:00-06:00 --rate 40MB/s\n" +
			"  murderctl backend drain be1.example.org --to be4.example.org --yes",
	}
	cmd.Flags().StringSliceVar(&q.To, "to", nil, "move only to these `backends`")
	return c.balanceCommand(cmd, &q)
}

func newBackendRebalance(c *ctl) *cobra.Command {
	return c.balanceCommand(&cobra.Command{
		Use: "rebalance", Short: "Move users until all backends are equally used", Args: cobra.NoArgs,
		Long: "Moves as little mail as it takes to bring every backend within 5% of the mean use. Use is the size\n" +
			"of a backend's mail divided by the size of its disks. Users who were moved in the last week stay.\n" + familyHelp + "\n" + moveHelp,
		Example: "  murderctl backend rebalance\n" +
			"  murderctl backend rebalance --by count --per-hour 200 --yes",
	}, &drain.Query{Goal: drain.Rebalance})
}

func newBackendFill(c *ctl) *cobra.Command {
	return c.balanceCommand(&cobra.Command{
		Use: "fill BACKEND", Short: "Move users to a new backend until it has its share", Args: cobra.ExactArgs(1),
		Long:    "Like murderctl backend rebalance, but BACKEND is the only target.\n" + familyHelp + "\n" + moveHelp,
		Example: "  murderctl backend fill be4.example.org --window 22:00-06:00",
	}, &drain.Query{Goal: drain.Fill})
}

// balanceCommand completes a command that shows the plan of a query, and starts it with --yes.
func (c *ctl) balanceCommand(cmd *cobra.Command, q *drain.Query) *cobra.Command {
	by := cmd.Flags().String("by", "size", "`measure` of a backend's load: size, or count for the number of users")
	flags, yes := moveFlags(cmd), yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *by != "size" && *by != "count" {
			return usageError{fmt.Errorf("--by %s: want size or count", *by)}
		}
		q.Server, q.ByCount, q.Shown, q.Options = strings.Join(args, ""), *by == "count", *yes, flags.Options
		q.By = operatorName()
		var p drain.Preview
		err := c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) (err error) {
			p, err = drain.Plan.Call(ctx, client, *q)
			return err
		})
		if _, refused := errors.AsType[*admin.Error](err); err != nil && !refused {
			return codedError{err, 2}
		} else if err != nil {
			return err
		}
		if err := c.printBalance(cmd, p, q); err != nil {
			return err
		}
		drained := q.Goal == drain.Drain && len(p.Moves) == 0 && c.isDrained(cmd, q.Server)
		if len(p.Moves) > 0 || q.Goal == drain.Drain && !drained {
			if q.Goal == drain.Drain && !q.Shown {
				cmd.PrintErrf("%s would get no new users.\n", q.Server)
			}
			if err := c.startBalance(cmd, p, q, flags); err != nil {
				return err
			}
		}
		switch {
		case len(p.Moves) == 0 && output.Format(c.format) == output.JSONFormat:
			err = c.show(cmd, p, output.Table{})
		case drained:
			c.done(cmd, "%s is drained already, and gets no new users", q.Server)
		case len(p.Moves) == 0 && q.Goal == drain.Drain:
			c.done(cmd, "%s gets no new users from now on", q.Server)
		}
		if err == nil && len(p.Skipped) > 0 {
			err = codedError{fmt.Errorf("%s will not be empty: see the lines that begin with \"stays\"", q.Server), 1}
		}
		return err
	}
	return cmd
}

// isDrained reports whether the registry already keeps new users off a backend. In doubt it does not.
func (c *ctl) isDrained(cmd *cobra.Command, server string) bool {
	var b admin.Backend
	err := c.ask(cmd, func(ctx context.Context, client *admin.Client) (err error) {
		b, err = findBackend(ctx, client, server)
		return err
	})
	return err == nil && slices.ContainsFunc(b.Settings, func(s admin.BackendSetting) bool {
		return s.Key == "drain" && s.Value == "yes" && s.Source == "registry"
	})
}

func (c *ctl) startBalance(cmd *cobra.Command, p drain.Preview, q *drain.Query, flags *planFlags) error {
	// A forgotten --window must not start by day what was shown for the night.
	plan := admin.Plan{Subject: q.Server, Summary: summarizeBalance(p, q), Fingerprint: fmt.Sprint(p.Fingerprint, q.Options)}
	if err := c.decide(cmd, q.Shown, &plan, p); err != nil {
		return err
	}
	var started move.PlanStatus
	err := c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) (err error) {
		started, err = drain.Apply.Call(ctx, client, drain.Start{Query: *q, Fingerprint: p.Fingerprint})
		return err
	})
	if err != nil || len(p.Moves) == 0 {
		return err
	}
	return c.followPlan(cmd, started, flags)
}

// printBalance shows a plan on standard error, like all plans. With -o wide it lists every move.
func (c *ctl) printBalance(cmd *cobra.Command, p drain.Preview, q *drain.Query) error {
	out, wide := cmd.ErrOrStderr(), output.Format(c.format) == output.WideFormat
	if wide {
		moves := output.Table{Head: []string{"MAILBOX", "FROM", "TO", "SIZE"}}
		for _, m := range p.Moves {
			moves.Row(m.Name, m.From, m.To, byteSize(m.Size))
		}
		if err := output.Print(out, output.TableFormat, nil, moves); err != nil {
			return err
		}
	}
	t := output.Table{Head: []string{"BACKEND", "USERS", "SHARED", "MAIL", "MAIL/DISK"}, Foot: summarizeBalance(p, q)}
	for _, b := range p.Backends {
		use := ""
		if b.Disk > 0 {
			percent := func(l drain.Load) string { return fmt.Sprintf("%.0f%%", 100*float64(l.Bytes)/float64(b.Disk)) }
			use = change(percent(b.Now), percent(b.Then))
		}
		t.Row(b.Server, change(b.Now.Users, b.Then.Users), change(b.Now.Shared, b.Then.Shared), change(byteSize(b.Now.Bytes), byteSize(b.Then.Bytes)), use)
	}
	if err := output.Print(out, output.TableFormat, nil, t); err != nil {
		return err
	}
	for _, note := range p.Notes {
		fmt.Fprintln(out, "note:", note)
	}
	printSkipped(out, p.Skipped, wide)
	return nil
}

func change[T comparable](now, then T) string {
	if now == then {
		return fmt.Sprint(now)
	}
	return fmt.Sprint(now, " -> ", then)
}

func printSkipped(out io.Writer, skipped []drain.Skipped, all bool) {
	for i, s := range skipped {
		if i == defaultMovesListed && !all {
			fmt.Fprintf(out, "stays: %d more; -o wide lists all\n", len(skipped)-i)
			return
		}
		fmt.Fprintf(out, "stays: %s: %s\n", s.Name, s.Reason)
	}
}

func summarizeBalance(p drain.Preview, q *drain.Query) string {
	lines := []string{"Nothing to move."}
	if len(p.Moves) > 0 {
		lines[0] = fmt.Sprintf("To move: users %d, shared mailboxes %d, %s. That takes at least %s", p.Users, p.Shared, byteSize(p.Bytes), span(p.Seconds))
		if p.Windows > 0 {
			lines[0] += fmt.Sprintf(", in %s of %s", counted(p.Windows, "window"), q.Window)
		}
		lines[0] += "."
	}
	if p.Families+p.Split > 0 {
		lines = append(lines, fmt.Sprintf("Groups of users who share folders: %d kept together, %d split.", p.Families, p.Split))
	}
	switch {
	case q.Goal == drain.Drain:
	case len(p.Backends) == 1:
		lines = append(lines, "Only one backend can take users. To add another, run murderctl backend join on its host.")
	case !p.Balanced:
		lines = append(lines, "Some backends stay more than 5% from the mean use: no further user or group both helps and may be moved.")
	case len(p.Moves) == 0:
		lines = append(lines, "All backends are within 5% of the mean use.")
	}
	return strings.Join(lines, "\n")
}
