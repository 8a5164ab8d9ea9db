package clidoc

import (
	"strings"

	"github.com/spf13/cobra"
)

// FirstExamples builds the example of a command group: the first line of the examples of up to three of its commands.
func FirstExamples(commands []*cobra.Command) string {
	var lines []string
	for _, c := range commands {
		if line, _, _ := strings.Cut(c.Example, "\n"); line != "" && len(lines) < 3 {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n")
}
