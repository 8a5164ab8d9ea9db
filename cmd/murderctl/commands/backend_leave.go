package commands

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cmd/murderctl/backendjoin"
	"murder/cmd/murderctl/output"
)

// backendLeaveResult is the JSON output of either step.
type backendLeaveResult struct {
	Server  string         `json:"server,omitempty"`
	Changed bool           `json:"changed"`
	Steps   []admin.Change `json:"steps"` // as in the plan
}

func newBackendLeave(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "leave [BACKEND]", Short: "Make a joined server standalone again, with all its mail", Args: cobra.MaximumNArgs(1),
		Long: "Cordon the backend. Then run this on the server, as root, without BACKEND. It undoes the join's changes\n" +
			"to Cyrus's files, keeps yours, restarts Cyrus, and removes the cluster's accounts and the agent. The\n" +
			"frontends then defer the server's mail.\n\n" +
			"Once your MTA delivers to the server directly, run it on a coordinator, with BACKEND. That removes the\n" +
			"server from the map, so the frontends bounce its mail. Both steps are safe to repeat, and delete no mail.",
		Example: "  murderctl backend leave --yes\n" +
			"  murderctl backend leave old.example.org --yes",
	}
	var o backendjoin.Options
	flags := cmd.Flags()
	yes := flags.Bool("yes", false, "apply the changes; otherwise they are only shown")
	offline := flags.Bool("offline", false, "on the server: continue if the cluster does not respond")
	flags.StringVar(&o.ImapdConf, "imapd-conf", "/etc/imapd.conf", "`path` of imapd.conf")
	flags.StringVar(&o.CyrusConf, "cyrus-conf", "/etc/cyrus.conf", "`path` of cyrus.conf")
	flags.StringVar(&o.Unit, "unit", "cyrus-imapd", "`name` of Cyrus's systemd unit")
	flags.DurationVar(&o.StartTimeout, "start-timeout", 5*time.Minute, "`time` that Cyrus may take to start")

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		switch {
		case len(args) > 0 && *offline:
			return usageError{errors.New("--offline is for the step on the server, which takes no BACKEND")}
		case len(args) > 0:
			return c.leaveMap(cmd, args[0], *yes)
		}

		if o.Agent, err = c.client(); err != nil {
			return usageError{err}
		}
		defer o.Agent.Close()
		o.Progress = cmd.ErrOrStderr()
		return c.leaveHost(cmd, o, *offline, *yes)
	}
	return cmd
}

func (c *ctl) leaveHost(cmd *cobra.Command, o backendjoin.Options, offline, yes bool) error {
	l, err := backendjoin.PrepareLeave(cmd.Context(), o, offline)
	if err != nil {
		return err
	}
	defer l.Close()

	plan := l.Plan()
	cmd.PrintErrln(plan.Summary)
	result := backendLeaveResult{Server: plan.Subject, Changed: len(plan.Changes) > 0, Steps: plan.Changes}
	switch {
	case !result.Changed:
		return c.show(cmd, result, output.Table{})
	case !yes:
		return c.printPlan(cmd, plan, nil, errNotConfirmed)
	}

	if err := l.Apply(cmd.Context()); err != nil {
		return err
	}
	defer cmd.PrintErrln("next: send its users and mail to it directly; then, on a coordinator: " + admin.Suggest("backend leave", plan.Subject))
	return c.show(cmd, result, output.Table{Foot: plan.Subject + " is standalone"})
}

func (c *ctl) leaveMap(cmd *cobra.Command, server string, yes bool) error {
	req := admin.BackendRemoval{Server: server, By: operatorName()}
	report, err := post(c, cmd, backends.Leave, req)
	if err != nil {
		return err
	}
	if !report.InCluster {
		return c.show(cmd, backendLeaveResult{Server: report.Server, Steps: []admin.Change{}}, output.Table{Foot: "nothing to do: " + report.Plan})
	}

	const warning = "The frontends bounce their mail from then on, including what an MTA has queued for the frontends."
	plan := admin.Plan{Subject: report.Server, Summary: joinLines(append([]string{report.Plan + ".", warning}, report.Notes...)...),
		Changes: []admin.Change{{Action: "leave", From: report.Server, Count: report.Mailboxes}}}
	if err := c.confirm(cmd, yes, &plan, nil); err != nil {
		return err
	}

	req.Apply = true
	if report, err = post(c, cmd, backends.Leave, req); err != nil {
		return err
	}
	defer printNotes(cmd, report.Notes, report.Missing)
	result := backendLeaveResult{Server: report.Server, Changed: report.Applied, Steps: plan.Changes}
	return c.show(cmd, result, output.Table{Foot: report.Server + " has left the cluster"})
}
