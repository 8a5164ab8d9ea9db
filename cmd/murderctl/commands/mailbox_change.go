package commands

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/provision"
	"murder/cmd/murderctl/output"
)

func newMailboxRename(c *ctl) *cobra.Command {
	var req provision.RenameRequest
	cmd := &cobra.Command{
		Use: "rename NAME NEW", Short: "Rename a user or mailbox, with the folders below it", Args: cobra.ExactArgs(2),
		Long: "The mail stays on its backend. A user's account and aliases are not renamed.\n" + provisionHelp,
		Example: "  murderctl mailbox rename jane jane.doe\n" +
			"  murderctl mailbox rename projects/apollo projects/artemis --yes",
	}
	cmd.Flags().BoolVar(&req.Shared, "shared", false, sharedHelp)
	cmd.Flags().BoolVar(&req.ReuseName, "reuse-name", false, reuseNameHelp)
	cmd.Flags().BoolVar(&req.SameUser, "same-user", false, sameUserHelp)
	yes := yesFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Name, req.To = args[0], args[1]
		return c.changeMailbox(cmd, *yes, func(fingerprint string) (provision.ChangeReport, error) {
			req.Apply, req.Fingerprint = fingerprint != "", fingerprint
			return post(c, cmd, provision.Rename, req)
		})
	}
	return cmd
}

func newMailboxDelete(c *ctl) *cobra.Command {
	var req provision.DeleteRequest
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "Delete a user or mailbox, with the folders below it", Args: cobra.ExactArgs(1),
		Long: "The plan says whether \"mailbox undelete\" can bring the mail back. To find out, it creates and\n" +
			"deletes an empty test user on the backend. A user who is being moved is refused. The user's account\n" +
			"is not deleted. " + provisionHelp,
		Example: "  murderctl mailbox delete jane\n" +
			"  murderctl mailbox delete --shared sales --yes",
	}
	cmd.Flags().BoolVar(&req.Shared, "shared", false, sharedHelp)
	cmd.Flags().BoolVar(&req.Permanent, "permanent", false, "delete even if the backend keeps no copy")
	cmd.Flags().BoolVar(&req.SameUser, "same-user", false, sameUserHelp)
	yes := yesFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Name = args[0]
		return c.changeMailbox(cmd, *yes, func(fingerprint string) (provision.ChangeReport, error) {
			req.Apply, req.Fingerprint = fingerprint != "", fingerprint
			return post(c, cmd, provision.Delete, req)
		})
	}
	return cmd
}

// changeMailbox shows a plan, and applies it with yes. Without a fingerprint, send returns only the plan.
func (c *ctl) changeMailbox(cmd *cobra.Command, yes bool, send func(fingerprint string) (provision.ChangeReport, error)) error {
	r, err := send("")
	if err != nil {
		return err
	}
	if err := c.confirm(cmd, yes, describeMailboxChange(cmd.Name(), r), r); err != nil {
		return err
	}
	r, err = send(r.Fingerprint)
	if err != nil {
		return err
	}

	t := output.Table{Head: []string{"DELETED", "BACKEND", "FOLDERS", "COPY KEPT"}}
	if r.To == "" {
		t.Row(r.Name, r.Server, len(r.Folders), map[bool]string{true: "yes", false: "no"}[r.Undoable])
	} else {
		t.Head = []string{"RENAMED", "TO", "BACKEND", "FOLDERS"}
		t.Row(r.Name, r.To, r.Server, len(r.Folders))
	}
	defer printRemarks(cmd, r.Notes)
	return c.show(cmd, r, t)
}

func describeMailboxChange(action string, r provision.ChangeReport) *admin.Plan {
	what := string(r.Name)
	if r.To != "" {
		what += " to " + string(r.To)
	}
	title := fmt.Sprintf("%s %s on %s: %s, %s", action, what, r.Server, counted(len(r.Folders), "folder"), provision.FormatKiB(r.SizeKiB))
	var folders []string
	for _, name := range r.Folders {
		folders = append(folders, "  "+string(name))
	}
	return &admin.Plan{Subject: what, Fingerprint: r.Fingerprint,
		Summary: strings.Join(slices.Concat([]string{title}, firstLines(folders), r.Notes), "\n"),
		Changes: []admin.Change{{Action: action, Name: string(r.Name), To: string(r.To), Count: len(r.Folders)}}}
}
