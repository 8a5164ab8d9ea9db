package commands

import (
	"errors"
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

// repeatable adds a flag with which a command succeeds if it is refused because its work is already done. That refusal is recognised
// by a phrase, because released nodes give it no code of its own.
func (c *ctl) repeatable(cmd *cobra.Command, flag, usage, phrase string) *cobra.Command {
	enabled, run := cmd.Flags().Bool(flag, false, usage), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		refusal, ok := errors.AsType[*admin.Error](err)
		if !*enabled || !ok || !strings.Contains(refusal.Message, phrase) {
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
