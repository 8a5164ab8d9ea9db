package clidoc

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// pflag appends this to the name of every switch (flag.go, FlagUsagesWrapped).
const switchValues = "[=true|false]"

// FormatHelp makes every help page of a program read like its man page. It starts with the command's summary, which cobra omits
// if there is a description, and lists switches without values.
func FormatHelp(root *cobra.Command) {
	show := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		description, out := cmd.Long, cmd.OutOrStdout()
		defer func() {
			cmd.Long = description
			cmd.SetOut(out)
		}()

		var page strings.Builder
		cmd.Long = cmd.Short + ".\n\n" + description
		cmd.SetOut(&page)
		show(cmd, args)

		fmt.Fprint(out, strings.ReplaceAll(page.String(), switchValues, strings.Repeat(" ", len(switchValues))))
	})
}
