package commands

import (
	"errors"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

// unchangedAnswer is the JSON result of a command that found nothing to do.
type unchangedAnswer struct {
	Unchanged bool   `json:"unchanged"`
	Reason    string `json:"reason"`
}

// repeatable adds a flag with which a command succeeds if it is refused because its work is already done.
func (c *ctl) repeatable(cmd *cobra.Command, flag, usage string, isDone func(refusal *admin.Error) bool) *cobra.Command {
	enabled, run := cmd.Flags().Bool(flag, false, usage), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		refusal, ok := errors.AsType[*admin.Error](err)
		if !*enabled || !ok || refusal.Code != http.StatusConflict || !isDone(refusal) {
			return err
		}

		if output.Format(c.format) == output.JSONFormat {
			return c.show(cmd, unchangedAnswer{Unchanged: true, Reason: refusal.Message}, output.Table{})
		}
		cmd.PrintErrln("nothing to do: " + refusal.Message)
		return nil
	}
	return cmd
}

// isRegistered also knows the words of 0.6.0, which sends no code. Otherwise scripts would fail during an upgrade.
func isRegistered(refusal *admin.Error) bool {
	return refusal.Cause == admin.CodeRegistered || strings.HasSuffix(refusal.Message, "is registered already")
}

// isNoMember goes by the leader's words, because a refusal between nodes has no code. The node's own list of members may be behind.
func isNoMember(refusal *admin.Error) bool {
	return strings.Contains(refusal.Message, "is not a member: see")
}
