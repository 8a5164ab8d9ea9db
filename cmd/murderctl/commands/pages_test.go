package commands

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// Who is woken by an alert can type what it says; promtool has a case for it, and the page shows it.
func TestRunbooks(t *testing.T) {
	text := func(file string) string {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	rules, cases, page := text("../../../deploy/prometheus/murder.rules.yml"), text("../../../deploy/prometheus/murder.test.yml"), text("../../../docs/runbooks/alerts.md")
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1)
	runbooks := regexp.MustCompile(`runbook: "([^#"]+)`).FindAllStringSubmatch(rules, -1)
	if len(alerts) < 20 || len(runbooks) != len(alerts) {
		t.Fatalf("%d alerts have %d runbooks", len(alerts), len(runbooks))
	}
	if n := strings.Count(rules, "  description: "); n != len(alerts) {
		t.Errorf("%d alerts have %d descriptions", len(alerts), n)
	}
	for i, alert := range alerts {
		if !strings.Contains(cases, "- name: "+alert[1]+"\n") {
			t.Errorf("%s has no case in murder.test.yml", alert[1])
		}
		line := strings.TrimSpace(runbooks[i][1])
		shown := regexp.MustCompile(`\{\{.*?\}\}`).ReplaceAllLiteralString(line, "")
		if !strings.Contains(page, "## "+alert[1]+"\n") || !strings.Contains(page, "\n    "+strings.TrimSpace(shown)) {
			t.Errorf("docs/runbooks/alerts.md lacks %s with %q: make docs", alert[1], shown)
		}
		words := strings.Fields(shown)
		switch words[0] {
		case "murderctl":
			cmd, rest, err := newRoot(nil).Find(words[1:])
			if err != nil || !cmd.Runnable() || cmd.HasSubCommands() || len(rest) > 0 {
				t.Errorf("%s: murderctl has no command %q: %v", alert[1], line, err)
			}
		case "journalctl", "df":
		default:
			t.Errorf("%s: runbook begins with %q", alert[1], words[0])
		}
	}
}

// The page says which commands show first what they will do.
func TestPageOnYes(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/murderctl.md")
	if err != nil {
		t.Fatal(err)
	}
	asking := 0
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.Flags().Lookup("yes") != nil && !cmd.Hidden {
			asking++
			if name := strings.TrimPrefix(cmd.CommandPath(), "murderctl "); !strings.Contains(string(page), "`"+name+"`") {
				t.Errorf("docs/reference/murderctl.md does not say that %q needs --yes", name)
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(newRoot(nil))
	if asking < 10 {
		t.Errorf("only %d commands have --yes", asking)
	}
}
