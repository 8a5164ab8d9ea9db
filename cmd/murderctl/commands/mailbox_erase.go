package commands

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/provision"
	"murder/cmd/murderctl/output"
)

func newMailboxErase(c *ctl) *cobra.Command {
	var req provision.EraseRequest
	cmd := &cobra.Command{
		Use: "erase NAME", Short: "Destroy a user's mail on all servers and in all mail backups", Args: cobra.ExactArgs(1),
		Long: "This cannot be undone. It covers deleted folders, scripts, calendars, contacts, app passwords and earlier\n" +
			"names, also of a user who is already deleted, and lists what remains. Disable the account first. If a\n" +
			"server or a backup node is down, it erases the rest and exits with 1: repeat it later. Run this on a\n" +
			"coordinator that has move.authname.",
		Example: "  murderctl mailbox erase jane\n" +
			"  murderctl mailbox erase jane --yes",
	}
	cmd.Flags().StringVar(&req.ID, "id", "", "erase the user with this `ID`, if several have had the name")
	yes := yesFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Name = args[0]
		r, err := post(c, cmd, provision.Erase, req)
		if err != nil {
			return err
		}
		if err := c.confirm(cmd, *yes, describeErasure(r), r); err != nil {
			return err
		}
		req.Apply, req.Fingerprint = true, r.Fingerprint
		r, err = post(c, cmd, provision.Erase, req)
		c.planDone(cmd) // what is left is another plan
		if err != nil {
			return err
		}

		t := output.Table{Head: []string{"ERASED", "ID"}, Foot: strings.Join(titled("What remains:", r.Remains), "\n")}
		if r.Error != "" {
			t.Head[0] = "PARTLY ERASED"
			err = errors.New(strings.Join(titled("the erasure is incomplete. Correct this, and repeat the command:", r.Pending), "\n"))
		}
		t.Row(r.Name, r.ID)
		return errors.Join(err, c.show(cmd, r, t))
	}
	return cmd
}

func describeErasure(r provision.EraseReport) *admin.Plan {
	lines := []string{fmt.Sprintf("erase %s (ID %s). This CANNOT be undone.", r.Name, r.ID)}
	for _, name := range r.Names {
		if name != r.Name {
			lines = append(lines, "also under the same user's other name, "+string(name))
		}
	}
	for _, server := range slices.Sorted(maps.Keys(r.Folders)) {
		var folders []string
		for _, name := range r.Folders[server] {
			folders = append(folders, string(name))
		}
		lines = append(lines, titled(fmt.Sprintf("on %s, %s:", server, counted(len(folders), "folder")), firstLines(folders))...)
	}
	for _, node := range r.Backups {
		lines = append(lines, "all of the user's backups in the repository of "+node)
	}

	lines = slices.Concat(lines, r.Notes, titled("Not possible now:", r.Pending), titled("Not erased:", r.Remains))
	return &admin.Plan{Subject: string(r.Name), Fingerprint: r.Fingerprint, Summary: strings.Join(lines, "\n"),
		Changes: []admin.Change{{Action: "erase", Name: string(r.Name)}}}
}

// titled returns indented lines below a title, or nothing if there are none.
func titled(title string, lines []string) []string {
	if len(lines) == 0 {
		return nil
	}
	return []string{title + "\n  " + strings.Join(lines, "\n  ")}
}
