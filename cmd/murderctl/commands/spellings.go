package commands

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// respelled are the commands that were released under another name than they have now. The released name keeps working,
// but only the current one is in the help and in the manual. The constructors still use the released name.
var respelled = []struct{ released, current string }{
	{"check disk", "node check-disk"},
	{"cluster status", "node list"},
	{"mailbox discard", "mailbox delete-copy"},
	{"mailbox remove", "mailbox remove-record"},
	{"mailbox restore", "mailbox restore-record"},
	{"member demote", "node demote"},
	{"member promote", "node promote"},
	{"member remove", "node remove"},
	{"member set-address", "node set-address"},
	{"mupdate allow-shrink", "node allow-shrink"},
	{"resync", "backend resync"},
	{"user forget", "user flush-cache"},
	{"user set", "user add"},
}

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

// respell moves commands from spare, a second tree of all commands, to their current names in root.
func respell(root, spare *cobra.Command) {
	for _, r := range respelled {
		released, current := commandAt(root, r.released), commandAt(spare, r.released)
		path, name, _ := strings.Cut(r.current, " ")
		current.Flags().AddFlagSet(current.Parent().PersistentFlags()) // it reads the variables of its own tree
		current.Parent().RemoveCommand(current)
		current.Use, current.Aliases = name+strings.TrimPrefix(current.Use, current.Name()), nil
		commandAt(root, path).AddCommand(current)

		released.Hidden, released.Aliases = true, nil
		released.Long = fmt.Sprintf("This is an older name of \"murderctl %s\".\n\n%s", r.current, released.Long)
		parent := released.Parent()
		parent.Hidden = !slices.ContainsFunc(parent.Commands(), func(c *cobra.Command) bool { return !c.Hidden })
	}
}

func commandAt(root *cobra.Command, path string) *cobra.Command {
	cmd, rest, err := root.Find(strings.Fields(path))
	if err != nil || len(rest) > 0 {
		panic("no command " + path)
	}
	return cmd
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
