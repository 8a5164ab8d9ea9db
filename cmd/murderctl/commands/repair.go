package commands

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/reconcile"
	"murder/cluster/operator"
	"murder/cmd/murderctl/output"
	"murder/internal/mbox"
)

func newMailboxRelease(c *ctl) *cobra.Command {
	req := admin.RepairRequest{Do: admin.DoRelease}
	cmd := &cobra.Command{
		Use: "release MAILBOX", Short: "Release a reserved mailbox name", Args: cobra.ExactArgs(1),
		Long: "A name that was being created becomes free. With --force, a mailbox that was being moved returns to\n" +
			"its source. To complete the move instead, use \"mailbox resolve\".",
		Example: "  murderctl mailbox release user.jane.Drafts\n" +
			"  murderctl mailbox release user.jane.Drafts --yes",
	}
	cmd.Flags().BoolVar(&req.Force, "force", false, "even if the mailbox is being moved")
	c.repairs(cmd, func() admin.RepairRequest { return req })
	return cmd
}

func newMailboxRestoreRecord(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore-record MAILBOX", Short: "Restore a record whose mailbox still exists on its backend", Args: cobra.ExactArgs(1),
		Long: "Use this after an interrupted rename; deleted records are kept for a week. The command is refused if\n" +
			"the backend lacks the mailbox. To bring back a folder that was deleted, use \"mailbox undelete\".",
		Example: "  murderctl mailbox restore-record user.jane.Archive\n" +
			"  murderctl mailbox restore-record user.jane.Archive --yes",
	}
	c.repairs(cmd, func() admin.RepairRequest { return admin.RepairRequest{Do: admin.DoRestore} })
	return cmd
}

func newMailboxRemoveRecord(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove-record MAILBOX", Short: "Remove a record from the map", Args: cobra.ExactArgs(1),
		Long: "Use this for a record whose mailbox no longer exists. The backend is not contacted. If it still has\n" +
			"the mailbox, the next reconciliation or \"ctl_mboxlist -m\" adds the record again.",
		Example: "  murderctl mailbox remove-record user.jane.Old\n" +
			"  murderctl mailbox remove-record user.jane.Old --yes",
	}
	c.repairs(cmd, func() admin.RepairRequest { return admin.RepairRequest{Do: admin.DoRemove} })
	return cmd
}

// repairs makes cmd show a plan, and carry it out with --yes if nothing has changed in between.
func (c *ctl) repairs(cmd *cobra.Command, request func() admin.RepairRequest) (yes *bool) {
	yes = yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
			req := request()
			req.Name, req.By = args[0], operatorName()
			plan, err := client.Repair(ctx, req)
			if err != nil {
				return err
			}
			details := struct {
				admin.RepairPlan
				Copies []reconcile.Copy `json:"copies,omitempty"`
			}{RepairPlan: plan}
			if req.Do == admin.DoResolve && !*yes {
				details.Copies = c.compareCopies(cmd, []string{plan.Name}, contenders(plan))
			}
			changes := operator.RepairChanges(req.Do, plan)
			if req.Do == admin.DoResolve {
				changes.Summary += contestedFolders(ctx, client, plan.Name)
			}
			if err := c.confirm(cmd, *yes, &changes, details); err != nil {
				return err
			}
			if plan, err = client.Repair(ctx, req.Applying(plan)); err != nil {
				return err
			}
			var t output.Table
			t.Head = []string{"NAME", "STATE", "LOCATION"}
			if m := plan.After; m != nil {
				t.Row(m.Name, mailboxState(*m), m.Location)
			} else {
				t.Row(plan.Name, "absent", "")
			}
			return c.show(cmd, plan, t)
		})
	}
	return yes
}

// contenders returns the servers that may have a copy of the mailbox of a plan, the holder first.
func contenders(plan admin.RepairPlan) (servers []string) {
	add := func(location string) {
		if server := string(mbox.Location(location).Server()); !slices.Contains(servers, server) {
			servers = append(servers, server)
		}
	}
	for _, m := range []*admin.Mailbox{plan.Before, plan.After} {
		if m != nil {
			add(m.Location)
		}
	}
	for _, k := range plan.Claims {
		add(k.Claim)
	}
	return servers
}

// detailFoot says what else is known about a name, and what can be done about it.
func detailFoot(name string, d admin.Detail) string {
	resolve := admin.Suggest("mailbox resolve", name, "--holder BACKEND")
	var lines []string
	if !d.ChangedAfter.IsZero() && !d.ChangedBefore.IsZero() {
		lines = append(lines, "last changed between "+localTime(d.ChangedAfter)+" and "+localTime(d.ChangedBefore))
	}
	for _, k := range d.Claims {
		lines = append(lines, k.Claimant+" claims it too, at "+k.Claim+" (by "+k.Identity+" from "+k.Peer+
			"): check which copy has the mail, then run "+resolve)
	}
	if h := d.Hold; h != nil && h.Transfer {
		line := "it is being moved from " + h.Location
		switch {
		case h.SourceDropped:
			line += ", which has dropped its copy: " + resolve + " records where it moved"
		case h.SessionGone:
			line += "; the session that started the move has closed: " + resolve + " completes it"
		}
		lines = append(lines, line)
	}
	if t := d.Tombstone; t != nil && d.Mailbox == nil {
		line := "it was deleted on " + localTime(t.Deleted) + " at " + t.Location
		if d.CutRename {
			line += ", perhaps in the middle of a rename: if the backend still has it, run " + admin.Suggest("mailbox restore-record", name)
		} else if len(d.Deleted) == 0 {
			line += ", and the map has no copy that Cyrus has kept: it was renamed, or its mail is only in the backend's backups"
		}
		lines = append(lines, line)
	}
	for _, kept := range d.Deleted {
		lines = append(lines, kept.Original+" was deleted on "+localTime(kept.At)+"; "+kept.Server+" keeps it as "+kept.Name)
	}
	if len(d.Deleted) > 0 {
		lines = append(lines, "to bring deleted mail back: "+admin.Suggest("mailbox undelete", cmp.Or(d.Spelling, name)))
	}
	return strings.Join(lines, "\n")
}
