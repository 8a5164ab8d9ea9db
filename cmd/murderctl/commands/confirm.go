package commands

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/user"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/admin/plans"
	"murder/cmd/murderctl/output"
)

var (
	errNotConfirmed = codedError{errors.New("nothing was done: repeat with --yes to do it"), 1}
	errPlanChanged  = codedError{errors.New("nothing was done: the plan has changed since it was shown. Review the new plan above, then repeat the command"), 1}
)

func yesFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("yes", false, "apply the plan; refused if it differs from the one shown to you in the last hour")
}

// confirm shows a plan, and returns nil if the command may apply it: yes is set, and no other plan was shown before.
// The caller must apply exactly p, with writes that are conditional on what p was made from.
//
// Otherwise -o json prints the plan, together with the fields of details (a struct, or nil). confirm sets p.Command,
// and lowers p.AsOf if an earlier plan is the one to apply.
func (c *ctl) confirm(cmd *cobra.Command, yes bool, p *admin.Plan, details any) error {
	if !yes {
		cmd.PrintErrln("With --yes:") // summaries are in the present tense, and could be taken for results
	}
	cmd.PrintErrln(p.Summary)
	return c.decide(cmd, yes, p, details)
}

// decide is confirm for a plan that the caller has already printed.
func (c *ctl) decide(cmd *cobra.Command, yes bool, p *admin.Plan, details any) error {
	p.Command = strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	if !yes {
		if _, err := c.reportPlan(cmd, plans.Show, *p); err != nil {
			cmd.PrintErrln("warning: --yes will not notice if this plan changes:", err)
		}
		return c.printPlan(cmd, *p, details, errNotConfirmed)
	}
	verdict, err := c.reportPlan(cmd, plans.Check, *p)
	switch {
	case errors.Is(err, errNoPlanCache):
		return nil
	case err != nil:
		return fmt.Errorf("nothing was done: comparing the plan with the one that was shown: %w", err)
	case verdict.Changed:
		return c.printPlan(cmd, *p, details, errPlanChanged)
	case verdict.AsOf > 0:
		p.AsOf = verdict.AsOf
		cmd.PrintErrf("the plan has changed again: applying the previous one, except for names that changed after index %d\n", p.AsOf)
	}
	c.applying = p
	return nil
}

// planDone drops the confirmed plan from the node's cache. It runs when a command has succeeded.
func (c *ctl) planDone(cmd *cobra.Command) {
	if p := c.applying; p != nil {
		c.applying = nil
		_, _ = c.reportPlan(cmd, plans.Done, *p) // at worst the next --yes has to be repeated
	}
}

var errNoPlanCache = errors.New("the node is not running, runs an older version, or was not reached through its admin socket")

func (c *ctl) reportPlan(cmd *cobra.Command, step string, p admin.Plan) (verdict plans.PlanVerdict, err error) {
	err = c.ask(cmd, func(ctx context.Context, client *admin.Client) (err error) {
		verdict, err = plans.Report(ctx, client, step, operatorName(), p)
		return err
	})
	var refusal *admin.Error
	var op *net.OpError
	if errors.As(err, &refusal) && refusal.Code == http.StatusNotFound || errors.As(err, &op) && op.Op == "dial" {
		return verdict, errNoPlanCache
	}
	return verdict, err
}

// printPlan writes a plan that is not applied as JSON, if that is the format, and returns the reason.
func (c *ctl) printPlan(cmd *cobra.Command, p admin.Plan, details any, reason error) error {
	if output.Format(c.format) != output.JSONFormat {
		return reason
	}
	if p.Changes == nil {
		p.Changes = []admin.Change{}
	}
	fields := make(map[string]json.RawMessage)
	for _, part := range []any{p, map[string]bool{"applied": false, "changed": errors.Is(reason, errPlanChanged)}, details} {
		if part == nil {
			continue
		}
		data, err := json.Marshal(part)
		if err == nil {
			err = json.Unmarshal(data, &fields)
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(reason, c.show(cmd, fields, output.Table{}))
}

// operatorName is who is at the keyboard, for the audit log. In a container only MURDER_OPERATOR can tell.
func operatorName() string {
	if name := cmp.Or(os.Getenv("MURDER_OPERATOR"), os.Getenv("SUDO_USER")); name != "" {
		return name
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return ""
}
