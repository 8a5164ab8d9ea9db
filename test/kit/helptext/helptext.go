// Package helptext checks the --help pages of a program.
package helptext

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// jargon are words for which the field has a standard term, which is what operators search for.
var jargon = regexp.MustCompile(`(?i)\b(sign(s|ed)? on|anew|for good|whoever|somebody|nobody|he|his|telephones?|by itself|octets?|damaged|go(es)? (on|back)|remembers?)\b`)

// Check requires of every visible command plain wording, and an example that the program accepts. The wording of
// the exempt commands is not checked.
func Check(t *testing.T, newRoot func() *cobra.Command, exempt ...string) {
	t.Helper()
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.Hidden {
			return
		}
		name := cmd.CommandPath()
		if word := jargon.FindString(cmd.Short + "\n" + cmd.Long + "\n" + cmd.LocalFlags().FlagUsages()); word != "" && !slices.Contains(exempt, name) {
			t.Errorf("%s: replace %q in the help with the standard term", name, word)
		}
		checkSummary(t, cmd)
		found := false
		for line := range strings.Lines(cmd.Example) {
			target, err := parse(newRoot(), line)
			if err != nil {
				t.Errorf("%s: example %q: %v", name, strings.TrimSpace(line), err)
			}
			found = found || strings.HasPrefix(target+" ", name+" ")
		}
		if cmd.Short == "" || !found {
			t.Errorf("%s: the help needs a summary and an example of this command", name)
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(newRoot())
}

// checkSummary requires that the help page starts with the summary, and continues with the description.
func checkSummary(t *testing.T, cmd *cobra.Command) {
	t.Helper()
	var page strings.Builder
	cmd.SetOut(&page)
	cmd.HelpFunc()(cmd, nil)

	if !strings.HasPrefix(page.String(), cmd.Short+".\n\n"+strings.TrimSpace(cmd.Long)) || strings.HasPrefix(cmd.Long, cmd.Short) {
		t.Errorf("%s: the help must start with the summary, once:\n%s", cmd.CommandPath(), &page)
	}
}

var shellWord = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|[^\s'"])+`)

// parse validates the program's invocation in a shell line without running it, and returns the command's path.
// A line that does not invoke the program returns "".
func parse(root *cobra.Command, line string) (string, error) {
	words := shellWord.FindAllString(line, -1)
	start := slices.Index(words, root.Name())
	if start < 0 {
		return "", nil
	}
	words = words[start+1:]
	if end := slices.IndexFunc(words, func(w string) bool { return strings.ContainsAny(w[:1], "|<>#&;") }); end >= 0 {
		words = words[:end]
	}
	cmd, args, err := root.Find(words)
	if err != nil {
		return "", err
	}
	for _, check := range []func() error{
		func() error { return cmd.ParseFlags(args) },
		func() error { return cmd.ValidateArgs(cmd.Flags().Args()) },
		cmd.ValidateRequiredFlags,
		cmd.ValidateFlagGroups,
	} {
		if err := check(); err != nil {
			return "", err
		}
	}
	return cmd.CommandPath(), nil
}
