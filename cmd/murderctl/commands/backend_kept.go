package commands

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/recovery"
)

// explainKept prints what a finished return has left on the old backend, and adds it to the report.
func (c *ctl) explainKept(cmd *cobra.Command, report *failover.Report) {
	if r := report.Job.Recovery; r == nil || r.Left == 0 {
		return
	}

	plan, err := post(c, cmd, failover.Return, failover.Request{Backend: report.Backend})
	if err != nil {
		cmd.PrintErrf("warning: what stays on %s could not be listed: %v\n", report.Backend, err)
		return
	}
	report.Kept = plan.Kept
	cmd.PrintErr(describeKept(report.Backend, report.Kept))
}

func describeKept(backend string, list []recovery.Kept) string {
	var b strings.Builder
	for _, kept := range list {
		fmt.Fprintf(&b, "%s stays on %s: %s\n", admin.Printable(kept.Name), backend, admin.Printable(kept.Reason))
		for _, step := range kept.Steps {
			switch {
			case step.Command == "":
				fmt.Fprintf(&b, "  %s.\n", step.Action)
			case step.Host == "":
				fmt.Fprintf(&b, "  %s:\n    %s\n", step.Action, step.Command)
			default:
				fmt.Fprintf(&b, "  %s, as root on %s:\n    %s\n", step.Action, step.Host, step.Command)
			}
		}
	}
	return b.String()
}

// keptVerdict follows the output of explainKept.
func keptVerdict(report failover.Report) error {
	job := report.Job
	summary := fmt.Sprintf("data of %s is only on %s", admin.Count(job.Recovery.Left, "user"), report.Backend)
	if len(report.Kept) == 0 {
		return fmt.Errorf("%s, such as %s; the log of %s names all", summary, job.Recovery.FirstLeft, job.Worker)
	}

	if len(report.Kept) < job.Recovery.Left {
		summary += fmt.Sprintf(" (%d listed; the log of %s names all)", len(report.Kept), job.Worker)
	}
	return fmt.Errorf("%s. Follow the steps above, then repeat the return", summary)
}
