package commands

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/mailboxes/provision"
	"murder/cmd/murderctl/output"
)

const shareHelp = "WHO is a user, group:NAME or anyone. The change includes the subfolders, and new ones inherit it.\n" +
	"If it is interrupted, repeat it. " + provisionHelp

func newMailboxShare(c *ctl) *cobra.Command {
	return c.shareCommand(provision.Share, &cobra.Command{
		Use: "share NAME WHO read|write|admin|post", Short: "Give a user or group access to a mailbox", Args: cobra.ExactArgs(3),
		Long: "write also allows adding, flagging and deleting messages. admin also allows changing folders and rights.\n" +
			"post allows only the delivery of mail. The level replaces WHO's earlier rights.\n" + shareHelp,
		Example: "  murderctl mailbox share user/jane/Projects bob read\n" +
			"  murderctl mailbox share sales group:sales write --yes",
	})
}

func newMailboxUnshare(c *ctl) *cobra.Command {
	return c.shareCommand(provision.Unshare, &cobra.Command{
		Use: "unshare NAME WHO", Short: "Remove the access of a user or group to a mailbox", Args: cobra.ExactArgs(2),
		Long: shareHelp, Example: "  murderctl mailbox unshare user/jane/Projects bob",
	})
}

func (c *ctl) shareCommand(endpoint admin.Endpoint[provision.ShareRequest, provision.ShareReport], cmd *cobra.Command) *cobra.Command {
	var req provision.ShareRequest
	cmd.Flags().BoolVar(&req.Shared, "shared", false, sharedHelp)
	cmd.Flags().BoolVar(&req.NoSubfolders, "no-subfolders", false, "leave the existing subfolders as they are")
	yes := yesFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Name, req.Who, req.Level = args[0], args[1], strings.Join(args[2:], "")
		r, err := post(c, cmd, endpoint, req)
		if err != nil {
			return err
		}

		level := cmp.Or(req.Level, "none")
		var folders []string
		for _, f := range r.Folders {
			folders = append(folders, fmt.Sprintf("  %s: %s -> %s", f.Name, cmp.Or(f.Before, "none"), cmp.Or(f.After, "none")))
		}
		title := fmt.Sprintf("set the rights of %s to %s on %s", r.Who, level, counted(len(r.Folders), "folder"))
		plan := &admin.Plan{Subject: string(r.Name) + " " + r.Who, Fingerprint: r.Fingerprint,
			Summary: strings.Join(slices.Concat([]string{title}, firstLines(folders), r.Notes), "\n"),
			Changes: []admin.Change{{Action: cmd.Name(), Name: string(r.Name), To: r.Who + " " + level, Count: len(r.Folders)}}}
		if err := c.confirm(cmd, *yes, plan, r); err != nil {
			return err
		}

		req.Apply, req.Fingerprint = true, r.Fingerprint
		if r, err = post(c, cmd, endpoint, req); err != nil {
			return err
		}
		t := output.Table{Head: []string{"MAILBOX", "WHO", "RIGHTS", "FOLDERS"}, Foot: closedSessions(r)}
		t.Row(r.Name, r.Who, level, len(r.Folders))
		return c.show(cmd, r, t)
	}
	return cmd
}

func closedSessions(r provision.ShareReport) string {
	var lines []string
	if len(r.Disconnected) > 0 {
		lines = append(lines, "Disconnected "+admin.Few(r.Disconnected)+", who had a folder open.")
	}
	if r.Unchecked {
		lines = append(lines, "Not all sessions could be checked, and one that has a folder open keeps its rights: see murderctl session list.")
	}
	return strings.Join(lines, "\n")
}
