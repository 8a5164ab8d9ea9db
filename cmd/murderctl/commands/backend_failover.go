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
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cmd/murderctl/output"
	"murder/fsm"
)

const retryDeferred = "Deferred mail arrives when the MTA retries. To retry now, run on the MTA: postqueue -f (Exim: exim -qf)"

func newBackendReplica(c *ctl) *cobra.Command {
	return group("replica", "Manage the replicas that backends can fail over to", newReplicaList(c), newReplicaSet(c), newReplicaRemove(c), newReplicaAuto(c), newReplicaSync(c),
		newReplicaDismiss(c))
}

func (c *ctl) replicas(cmd *cobra.Command) (list []pairstatus.Status, err error) {
	err = c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
		list, err = failover.ListPairs.Do(ctx, client)
		return err
	})
	return list, err
}

func newReplicaList(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "Show each replica's lag, and the backends that have failed over", Args: cobra.NoArgs,
		Long: "The lag is an upper bound: the leader sends a marker through the replication every two to six seconds.\n" +
			"It also compares all mailboxes once a day, after an outage, and while the markers are late.",
		Example: "  murderctl backend replica list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := c.replicas(cmd)
			if err != nil {
				return err
			}
			t := output.Table{Head: []string{"BACKEND", "STATE", "REPLICA", "LAG", "LAST JOB", "AUTOMATIC", "SYNCHRONOUS"}}
			for _, s := range list {
				state := s.State
				if output.Format(c.format).ForPeople() {
					state = s.Condition()
				}
				t.Row(s.Backend, state, s.Replica, s.DescribeLag(), describeJob(s.Job), describeAuto(s), s.DescribeSync())
			}
			if len(list) == 0 {
				t.Foot = "no backend has a replica: see murderctl backend token --help"
			}
			return c.show(cmd, list, t)
		},
	}
}

func describeAuto(s pairstatus.Status) string {
	if s.AutoSeconds == 0 {
		return ""
	}
	return fmt.Sprint("after ", time.Duration(s.AutoSeconds)*time.Second)
}

func describeJob(j *pairjob.Job) string {
	if j == nil {
		return ""
	}
	text := j.Kind + " " + j.State
	if !j.Finished {
		text = j.Kind + ": " + cmp.Or(j.Step, "starting")
	}
	if r := j.Recovery; r != nil && r.Users > 0 {
		text += fmt.Sprintf(", %d of %s checked, %s and %s recovered",
			r.Checked, admin.Count(r.Users, "user"), admin.Count(r.Messages, "message"), admin.Count(r.Mailboxes, "mailbox"))
		if r.Resent > 0 {
			text += ", " + admin.Count(r.Resent, "resent message") + " skipped"
		}
	}
	return text + jobTrouble(j)
}

func jobTrouble(j *pairjob.Job) string {
	recovering := j.Step == "recovering" || j.Recovery != nil && j.Recovery.Users > 0
	if j.Error == "" || j.State == "running" && recovering { // that of an earlier attempt
		return ""
	}
	return " (" + j.Error + ")"
}

func newReplicaSet(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "set BACKEND --on REPLICA", Short: "Declare the server that a backend replicates to", Args: cobra.ExactArgs(1),
		Long: "REPLICA is a registered backend without mailboxes. From now on it gets no users, and its mailboxes\n" +
			"count as copies. Declare it before you start the replication, which Cyrus's sync_client does.\n\n" +
			"Once the replica is current, a new pair gets the mode prefer and automatic failover.",
		Example: "  murderctl backend replica set be1.example.org --on be1r.example.org",
	}
	on := cmd.Flags().String("on", "", "servername of the `replica`")
	cmd.MarkFlagsOneRequired("on")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		report, err := post(c, cmd, failover.SetReplica, failover.Request{Backend: args[0], Replica: *on, By: operatorName()})
		if err != nil {
			return err
		}
		return c.show(cmd, report, output.Table{Foot: report.Plan})
	}
	return c.withReplicaForce(cmd, on)
}

func newReplicaRemove(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove BACKEND", Short: "Stop treating a server as a backend's replica", Args: cobra.ExactArgs(1),
		Long: "The replica becomes an ordinary, drained backend. Nothing is deleted there.\n" +
			"For a backend that a failover has left without a replica, it records that none is wanted.\n" +
			"The mode of \"replica sync\" stays: with require, all mail is deferred until there is a new replica.",
		Example: "  murderctl backend replica remove be1.example.org --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		report, err := c.applyFailover(cmd, *yes, failover.RemoveReplica, failover.Request{Backend: args[0]})
		if err != nil {
			return err
		}
		return c.show(cmd, report, output.Table{Foot: describeReplicaRemoval(report.Status)})
	}
	return cmd
}

func newReplicaDismiss(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "dismiss BACKEND", Short: "Stop reporting the mail that a failover may have lost", Args: cobra.ExactArgs(1),
		Long: "If a synchronous pair was not protected when BACKEND failed over, status and doctor report that until you\n" +
			"dismiss it. Do so once the mail has been recovered, or its senders have been told. This recovers nothing.",
		Example: "  murderctl trace --unprotected be1.example.org\n" +
			"  murderctl backend replica dismiss be1.example.org --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		report, err := c.applyFailover(cmd, *yes, failover.Dismiss, failover.Request{Backend: args[0]})
		if err != nil {
			return err
		}
		return c.show(cmd, report, output.Table{Foot: "the lost mail of " + report.Backend + " is no longer reported"})
	}
	return cmd
}

func describeReplicaRemoval(s pairstatus.Status) string {
	text, command := s.Backend+" has no replica now", "murderctl backend replica sync "+admin.ShellWord(s.Backend)
	switch s.Sync {
	case fsm.SyncRequire:
		text += ", and defers all mail until it has one. To accept mail without a second copy: " + command + " prefer"
	case fsm.SyncPrefer:
		text += ", and is not protected until it has one. If it needs none: " + command + " off"
	}
	return text
}

func newBackendFailOver(c *ctl) *cobra.Command {
	var opts pairOptions
	req := &opts.failover
	cmd := &cobra.Command{
		Use: "fail-over BACKEND", Aliases: []string{"failover"}, Short: "Switch a dead backend's users to its replica",
		Long: "Fences the backend, runs failover.fence_exec to power it off, and points the map to the replica.\n" +
			"Mailboxes that the replica lacks stay unavailable, and their mail is deferred. The work continues\n" +
			"if this command or a coordinator is lost. Run it on a coordinator.\n\n" +
			"With --zone, all backends of a zone fail over concurrently, after one plan. A blocked backend does\n" +
			"not stop the others, but the exit code is 1. Repeat the command to continue.",
		Example: "  murderctl backend fail-over be1.example.org\n" +
			"  murderctl backend fail-over be1.example.org --is-off --yes\n" +
			"  murderctl backend fail-over --zone north --is-off --yes",
	}
	cmd.Flags().BoolVar(&req.IsOff, "is-off", false, "you have made sure that the backend is powered off; failover.fence_exec does not run")
	cmd.Flags().BoolVar(&req.Force, "force", false, "accept a replica of unknown age, where a reused name could open the earlier owner's mail; "+
		"with --is-off, also a backend address that accepts connections but never greets")
	c.runFailoverJob(cmd, failover.FailOver, &opts)
	c.acceptZone(cmd, &opts, "fail over all backends in this `zone`, instead of BACKEND")
	return cmd
}

func newBackendReturn(c *ctl) *cobra.Command {
	var opts pairOptions
	req := &opts.failover
	cmd := &cobra.Command{
		Use: "return BACKEND", Short: "Recover the mail that a fenced backend never replicated",
		Long: "Lets the backend start without serving users, and waits for it. Each message that only it has is\n" +
			"appended where the user is now. Repeating the command appends nothing twice. If no mailbox has\n" +
			"switched to the replica, it lifts the fence instead. Run it on a coordinator.\n\n" +
			"With --zone, all fenced backends of a zone return concurrently; their users stay where they are.\n" +
			"Backends that \"switch-over --zone\" has emptied get their users back.",
		Example: "  murderctl backend return be1.example.org --yes\n" +
			"  murderctl backend return be1.example.org --rejoin --yes\n" +
			"  murderctl backend return be1.example.org --discard --yes\n" +
			"  murderctl backend return --zone north --rejoin --yes",
	}
	cmd.Flags().BoolVar(&req.Discard, "discard", false, "then delete the recovered users there, so that it can be used again")
	cmd.Flags().BoolVar(&req.Rejoin, "rejoin", false, "then make it the replica of its successor, copying only what differs")
	cmd.Flags().BoolVar(&req.RestoreMissing, "restore-missing", false, "also copy the mailboxes that other backends have lost since the failover")
	cmd.Flags().BoolVar(&req.SpoolLost, "spool-lost", false, "its spool is lost, not just unmounted: give up the mail of copies that reconstruct has left empty")
	cmd.Flags().BoolVar(&opts.switchover.Now, "now", false, "with --zone, switch back without waiting for move.settle; safe if all mail arrives through frontends")
	cmd.MarkFlagsMutuallyExclusive("discard", "rejoin")
	c.runFailoverJob(cmd, failover.Return, &opts)
	c.acceptZone(cmd, &opts, "bring back all backends in this `zone`, instead of BACKEND")
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) == 0 && (req.Discard || req.RestoreMissing || req.SpoolLost):
			return usageError{errors.New("--discard, --restore-missing and --spool-lost need a decision for each server: name a backend instead of --zone")}
		case len(args) == 1 && opts.switchover.Now:
			return usageError{errors.New("--now needs --zone: the return of one backend switches no users back")}
		}
		return nil
	}
	return cmd
}

// applyFailover shows the plan of a request, and applies it if that is confirmed.
func (c *ctl) applyFailover(cmd *cobra.Command, yes bool, e failover.Change, req failover.Request) (failover.Report, error) {
	req.By = operatorName()
	report, err := post(c, cmd, e, req)
	if err != nil {
		return report, err
	}
	plan := failoverPlan(cmd.Name(), req, report)
	if report.Blocked != "" {
		if err := c.confirm(cmd, false, &plan, report); !errors.Is(err, errNotConfirmed) {
			return report, err
		}
		return report, codedError{errors.New("nothing was done: " + report.Blocked), 1}
	}
	if err := c.confirm(cmd, yes, &plan, report); err != nil {
		return report, err
	}
	req.Apply = true
	return post(c, cmd, e, req)
}

func failoverPlan(action string, req failover.Request, report failover.Report) admin.Plan {
	plan := admin.Plan{Subject: report.Backend, Summary: report.Plan, Fingerprint: strings.Join(report.MissingNames, "\n"),
		Changes: []admin.Change{{Action: action, From: report.Backend, To: report.Replica, Count: report.Missing}}}
	if req.Discard {
		plan.Subject, plan.Changes = plan.Subject+" --discard", append(plan.Changes, admin.Change{Action: "discard", From: report.Backend})
	}
	if req.Rejoin {
		plan.Subject, plan.Changes = plan.Subject+" --rejoin", append(plan.Changes, admin.Change{Action: "rejoin", From: report.Backend})
	}
	if req.RestoreMissing {
		plan.Subject, plan.Changes = plan.Subject+" --restore-missing", append(plan.Changes, admin.Change{Action: "restore", From: report.Backend})
	}
	if req.SpoolLost {
		plan.Subject, plan.Changes = plan.Subject+" --spool-lost", append(plan.Changes, admin.Change{Action: "give up spool", From: report.Backend})
	}
	return plan
}

// runFailoverJob makes cmd plan a request, start its job and follow it.
func (c *ctl) runFailoverJob(cmd *cobra.Command, e failover.Change, opts *pairOptions) {
	opts.yes = yesFlag(cmd)
	cmd.Flags().BoolVar(&opts.detach, "detach", false, "exit once the work has started; murderctl backend replica list shows its progress")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		opts.failover.Backend = args[0]
		report, err := c.applyFailover(cmd, *opts.yes, e, opts.failover)
		if err != nil {
			return err
		}
		if !opts.detach {
			if report.Status, err = c.followJob(cmd, report.Status); err != nil {
				return fmt.Errorf("the work continues, see murderctl backend replica list: %w", err)
			}
			c.explainKept(cmd, &report)
		}
		if err := c.show(cmd, report, output.Table{Foot: report.Backend + ": " + describeJob(report.Job)}); err != nil || opts.detach {
			return err
		}
		if e.Path == failover.FailOver.Path && report.Job.State == "done" && output.Format(c.format).ForPeople() {
			cmd.PrintErrln(retryDeferred)
		}
		return failoverVerdict(report)
	}
}

// failoverVerdict returns what a finished failover or return has left undone.
func failoverVerdict(report failover.Report) error {
	switch job := report.Job; {
	case job.State != "done":
		return codedError{fmt.Errorf("the %s has not completed: %s", job.Kind, cmp.Or(job.Error, job.State)), 1}
	case job.Recovery != nil && job.Recovery.Left > 0:
		return codedError{keptVerdict(report), 1}
	case report.Missing > 0:
		return codedError{fmt.Errorf("%s will stay unavailable, with mail deferred: %s; see docs/runbooks/failover.md#if-mailboxes-are-missing",
			admin.Count(report.Missing, "mailbox"), strings.Join(report.MissingNames, ", ")), 1}
	}
	return nil
}

// followJob reports the progress of a backend's job until it has finished.
func (c *ctl) followJob(cmd *cobra.Command, s pairstatus.Status) (pairstatus.Status, error) {
	var shown string
	var shownAt time.Time
	for id, step := s.Job.ID, ""; !s.Job.Finished; {
		if text := describeJob(s.Job); text != shown && (s.Job.Step != step || time.Since(shownAt) > 2*time.Second) {
			cmd.PrintErrln(text)
			shown, shownAt, step = text, time.Now(), s.Job.Step
		}
		select {
		case <-time.After(c.pollInterval()):
		case <-cmd.Context().Done():
			return s, cmd.Context().Err()
		}
		list, err := c.replicas(cmd)
		if err != nil {
			return s, err
		}
		switch i := slices.IndexFunc(list, func(o pairstatus.Status) bool { return o.Backend == s.Backend || o.Job != nil && o.Job.ID == id }); {
		case i < 0 || list[i].Job == nil || list[i].Job.ID < id: // not applied there yet
		case s.Job.Kind == "fail-over" && list[i].Job.Kind == "return" && !list[i].Job.Finished: // the cluster may have started that
			if list[i].State == pairstatus.StateReturned { // which only follows a complete failover
				s = list[i]
				s.Job = &pairjob.Job{ID: id, Kind: "fail-over", State: "done", Finished: true}
			}
		case list[i].Job.ID > id:
			return s, errors.New("another command has replaced this one")
		case list[i].Backend != s.Backend: // it has become that backend's replica
			s = pairstatus.Status{Backend: s.Backend, State: list[i].State, Job: list[i].Job}
		default:
			s = list[i]
		}
	}
	return s, nil
}
