package commands

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestEachCommandHasATask(t *testing.T) {
	for _, cmd := range newRoot(nil).Commands() {
		if !cmd.Hidden && cmd.GroupID == "" && cmd.Name() != "version" {
			t.Errorf("%s belongs to no task in the help", cmd.Name())
		}
	}
}

// resolveNames knows a backend by its placeholder, so a command that calls it something else would match names in its own way.
func TestBackendsHaveOnePlaceholder(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		words := placeholders(cmd, 9)
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			placeholder, _ := pflag.UnquoteUsage(f)
			words = append(words, strings.ToUpper(placeholder))
		})
		for _, word := range words {
			if word == "SERVER" || word == "SERVERS" || word == "OLD" {
				t.Errorf("%s: write BACKEND for %s", cmd.CommandPath(), word)
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(newRoot(nil))
}

func TestFinalizePlanChangesNothing(t *testing.T) {
	n := newPlanningNode(t)
	n.responses["/v1/status"] = `{"node":"c1","cluster_version":4,"cluster_version_possible":5}`
	if code, _, stderr := ctlRun(t, "", "--addr", n.url, "cluster", "finalize", "--plan"); code != 0 || !strings.Contains(stderr, "5") || len(n.writes) > 0 {
		t.Errorf("exit %d, requests %q: %s", code, n.writes, stderr)
	}
}
