package commands

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

// flagErrors reword cobra's errors about combinations of flags, which have no types. Each pattern captures the flags' names.
var flagErrors = []struct {
	pattern           *regexp.Regexp
	conjunction, text string
}{
	{regexp.MustCompile(`^required flag\(s\) (.*) not set$`), "and", "this command needs %s"},
	{regexp.MustCompile(`^at least one of the flags in the group \[(.*)\] is required$`), "or", "this command needs %s"},
	{regexp.MustCompile(`^if any flags in the group .* none of the others can be; \[(.*)\] were all set$`), "and", "%s cannot be combined"},
}

var flagName = regexp.MustCompile(`[\w-]+`)

// errorText returns the message for a command's error.
func errorText(cmd *cobra.Command, err error) string {
	text := err.Error()
	if strings.HasPrefix(text, "unknown command ") {
		// cobra indents its suggestions with tabs, which output.Text would escape.
		return strings.TrimSpace(strings.ReplaceAll(text, "\n\t", "\n  "))
	}

	for _, e := range flagErrors {
		if match := e.pattern.FindStringSubmatch(text); match != nil {
			flags := "--" + strings.Join(flagName.FindAllString(match[1], -1), " "+e.conjunction+" --")
			return fmt.Sprintf(e.text, flags) + "\nusage: " + cmd.UseLine()
		}
	}
	return text
}

// unknownSubcommand suggests similar commands of a group, as cobra does only for the root.
func unknownSubcommand(group *cobra.Command, typed string) error {
	suggestions := ""
	if similar := group.SuggestionsFor(typed); len(similar) > 0 {
		suggestions = "\n\nDid you mean this?\n  " + strings.Join(similar, "\n  ")
	}
	return usageError{fmt.Errorf("unknown command %q; \"%s --help\" lists the commands%s", typed, group.CommandPath(), suggestions)}
}
