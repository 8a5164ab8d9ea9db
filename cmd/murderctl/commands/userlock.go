package commands

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

func newUserLock(c *ctl) *cobra.Command {
	var req admin.LockRequest
	cmd := &cobra.Command{
		Use: "lock USER --reason TEXT", Short: "Refuse a user's logins and close their sessions", Args: cobra.ExactArgs(1),
		Long: "The lock holds on all frontends, for every protocol and credential, and for proxies and administrators\n" +
			"who act as the user. An MTA that uses smtp_auth.socket and the map sasl-access refuses the user's next\n" +
			"message. Mail is still delivered, and the user's Sieve scripts still run. USER may be any login name or\n" +
			"address of the user. Only administrators see the reason.",
		Example: "  murderctl user lock jane --reason 'password phished, ticket 4711'",
		RunE: func(cmd *cobra.Command, args []string) error {
			req.User = args[0]
			return c.changeLock(cmd, admin.LockUser, req, func(r admin.LockReport) string {
				return fmt.Sprintf("%s is locked; sessions closed: %d", r.User, r.Disconnected)
			})
		},
	}
	cmd.Flags().StringVar(&req.Reason, "reason", "", "`text` for user status and the audit log")
	cmd.Flags().BoolVar(&req.Force, "force", false, "even if the name has neither an account nor a mailbox")
	_ = cmd.MarkFlagRequired("reason") // the flag exists
	return cmd
}

func newUserUnlock(c *ctl) *cobra.Command {
	var req admin.LockRequest
	cmd := &cobra.Command{
		Use: "unlock USER", Short: "Let a locked user log in again", Args: cobra.ExactArgs(1),
		Long: "Also clears the user's cached logins, so that a password that was changed meanwhile stops working.\n" +
			"With --reset, a lock stays. \"binding\" binds the account to the subject of its next token.\n" +
			"\"revocations\" lets removed and replaced passwords work again wherever a file still has them.",
		Example: "  murderctl user unlock jane --reason 'new password set'\n  murderctl user unlock jane --reset binding",
		RunE: func(cmd *cobra.Command, args []string) error {
			req.User = args[0]
			return c.changeLock(cmd, admin.UnlockUser, req, func(r admin.LockReport) string {
				if req.Reset != "" {
					return r.User + " has no " + req.Reset + " now"
				}
				return r.User + " is unlocked"
			})
		},
	}
	cmd.Flags().StringVar(&req.Reset, "reset", "", "remove `what` instead of a lock: binding or revocations")
	cmd.Flags().StringVar(&req.Reason, "reason", "", "`text` for the audit log")
	return cmd
}

func (c *ctl) changeLock(cmd *cobra.Command, e admin.Endpoint[admin.LockRequest, admin.LockReport], req admin.LockRequest, result func(admin.LockReport) string) error {
	return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
		report, err := e.Call(ctx, client, req)
		if err != nil {
			return err
		}
		if report.Only != "" {
			cmd.PrintErrf("warning: only node %s has confirmed the change; the others get it when they catch up\n", report.Only)
		}
		printNotes(cmd, nil, report.Missing)
		if e.Path == admin.LockUser.Path {
			warnNotLocked(cmd, report)
		}
		return c.show(cmd, report, output.Table{Foot: result(report)})
	})
}

func newUserLocks(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "locks", Short: "List the locked users", Args: cobra.NoArgs,
		Example: "  murderctl user locks",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				locks, err := admin.ListLocks.Do(ctx, client)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"USER", "SINCE", "BY", "REASON"}}
				for _, l := range locks {
					t.Row(l.User, localTime(l.Since), l.By, l.Reason)
				}
				if len(locks) == 0 {
					t.Foot = "no user is locked"
				}
				return c.show(cmd, locks, t)
			})
		},
	}
}
