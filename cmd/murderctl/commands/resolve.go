package commands

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/reconcile"
	"murder/cluster/operator"
	"murder/cmd/murderctl/output"
	"murder/internal/mbox"
)

func newMailboxResolve(c *ctl) *cobra.Command {
	var req admin.RepairRequest
	var deleted bool
	var against string
	cmd := &cobra.Command{
		Use: "resolve {MAILBOX | --against OTHER} --holder BACKEND", Short: "Resolve a conflict between backends, or a stuck move", Args: cobra.MaximumNArgs(1),
		Long: "BACKEND keeps or gets the record, and the claims of other backends are cleared. Only the map changes,\n" +
			"but mail in the other copies is then out of reach, so check first which copy has the mail: without\n" +
			"--yes, the command shows the number of messages and the last arrival in each copy.\n\n" +
			"--against resolves every name that both BACKEND and OTHER claim, for example after a backend got a\n" +
			"new servername. --deleted confirms that a name listed as an interrupted rename was deleted on\n" +
			"purpose. Run this on a coordinator.",
		Example: "  murderctl mailbox resolve user.jane --holder be2.example.org\n" +
			"  murderctl mailbox resolve --against old.example.org --holder new.example.org --yes\n" +
			"  murderctl mailbox resolve user.jane.Old --deleted --yes",
	}
	cmd.Flags().StringVar(&req.Holder, "holder", "", "`backend` that gets the mailbox")
	cmd.Flags().StringVar(&against, "against", "", "resolve every conflict with this `backend`")
	cmd.Flags().BoolVar(&deleted, "deleted", false, "the mailbox was deleted on purpose: stop reporting it")
	cmd.Flags().BoolVar(&req.Force, "force", false, "even if BACKEND holds no mailboxes or has dropped its copy, or its copy may be an earlier owner's")
	cmd.MarkFlagsOneRequired("holder", "deleted")
	cmd.MarkFlagsMutuallyExclusive("holder", "deleted")
	cmd.MarkFlagsMutuallyExclusive("against", "deleted")
	yes := c.repairs(cmd, func() admin.RepairRequest {
		req.Do = admin.DoResolve
		if deleted {
			req.Do = admin.DoDismiss
		}
		return req
	})
	one := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if (len(args) == 1) == (against != "") {
			return usageError{fmt.Errorf("specify either a mailbox or, with --against, another server")}
		}
		if against == "" {
			return one(cmd, args)
		}
		return c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, arrived func()) error {
			bulk := operator.BulkResolve{API: client, Holder: req.Holder, Against: against, Force: req.Force, By: operatorName()}
			plan, err := bulk.Plan(ctx)
			if err != nil {
				return err
			}
			var details struct {
				Copies []reconcile.Copy `json:"copies,omitempty"`
			}
			if !*yes {
				names := make([]string, len(plan.Changes))
				for i, change := range plan.Changes {
					names[i] = change.Name
				}
				details.Copies = c.compareCopies(cmd, names, []string{req.Holder, against})
			}
			if err := c.confirm(cmd, *yes, &plan, details); err != nil {
				return err
			}
			result, err := bulk.Apply(ctx, plan, arrived)
			if err != nil {
				return fmt.Errorf("after %d of %d names: %w", result.Resolved, len(plan.Changes), err)
			}
			return c.showBulkResult(cmd, result, req.Holder)
		})
	}
	return cmd
}

// contestedFolders returns a further line for the plan if folders below a name are in conflict too.
func contestedFolders(ctx context.Context, client *admin.Client, name string) string {
	conflicts, _ := admin.ListConflicts.Do(ctx, client) // the plan is valid without the warning
	var folders []string
	for _, k := range conflicts {
		if mbox.Name(k.Name).Below(mbox.Name(name)) {
			folders = append(folders, k.Name)
		}
	}
	if folders = slices.Compact(folders); len(folders) == 0 {
		return ""
	}
	return fmt.Sprintf("\nwarning: this leaves %s in conflict (%s): repeat the command for each; murderctl mailbox conflicts lists them",
		admin.Count(len(folders), "folder"), admin.Few(folders))
}

func (c *ctl) showBulkResult(cmd *cobra.Command, r operator.BulkResult, holder string) error {
	t := output.Table{Head: []string{"NAME", "SKIPPED BECAUSE"}, Foot: admin.Count(r.Resolved, "name") + " given to " + holder}
	for _, f := range r.Failed {
		t.Row(f.Name, f.Error)
	}
	switch err := c.show(cmd, r, t); {
	case err != nil:
		return err
	case len(r.Failed) > 0:
		return fmt.Errorf("%d names were skipped", len(r.Failed)+r.Remaining)
	case r.Remaining > 0:
		return fmt.Errorf("%d more conflicts were not in the plan and were left alone: repeat the command to see them", r.Remaining)
	}
	return nil
}
