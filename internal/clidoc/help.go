package clidoc

import "github.com/spf13/cobra"

// SummaryFirst starts every help page of a program with the command's summary, as in its man page. By default, cobra omits the
// summary if there is a description.
func SummaryFirst(root *cobra.Command) {
	show := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		description := cmd.Long
		defer func() { cmd.Long = description }()

		cmd.Long = cmd.Short + ".\n\n" + description
		show(cmd, args)
	})
}
