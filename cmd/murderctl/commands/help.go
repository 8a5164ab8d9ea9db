package commands

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
)

// tasks group the top level of the help. A command that is not listed appears under "Additional Commands".
var tasks = []struct {
	title    string
	commands []string
}{
	{"Daily use:", []string{"status", "doctor", "events", "trace", "console", "user", "session", "mailbox"}},
	{"Backends:", []string{"backend", "move"}},
	{"Cluster:", []string{"cluster", "node", "migrate"}},
	{"Repair and scripts:", []string{"backup", "debug", "watch", "wait"}},
}

func groupByTask(root *cobra.Command) {
	for _, task := range tasks {
		root.AddGroup(&cobra.Group{ID: task.title, Title: task.title})
		for _, cmd := range root.Commands() {
			if slices.Contains(task.commands, cmd.Name()) {
				cmd.GroupID = task.title
			}
		}
	}
}

// explainArguments adds the usage line to cobra's complaints about the number of arguments.
func explainArguments(cmd *cobra.Command) {
	if check := cmd.Args; check != nil && !cmd.HasSubCommands() {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if err := check(cmd, args); err != nil {
				return fmt.Errorf("%w\nusage: %s", err, cmd.UseLine())
			}
			return nil
		}
	}
	for _, sub := range cmd.Commands() {
		explainArguments(sub)
	}
}

func newVersion() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version of murderctl", Args: cobra.NoArgs,
		Example: "  murderctl version",
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprint(cmd.OutOrStdout(), cmd.Root().VersionTemplate())
			return err
		},
	}
}
