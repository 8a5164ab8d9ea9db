package cyrusconf

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"murder/internal/mbox"
)

// The manual and the example site have no Go program to call, so they hold copies. Each must be a whole block or file.
func TestCopiesEqualTheSource(t *testing.T) {
	manual := Server{
		Name:    "be2.example.org",
		MUPDATE: Login{Password: "MUPDATE_PASSWORD"},
		Admin:   Login{Name: "mover", Password: "MOVER_PASSWORD"},
	}
	site := Server{
		Name:    "$(hostname)",
		MUPDATE: Login{Password: "$(cat /etc/cyrus/mupdate)"},
		Admin:   Login{Name: "mover", Password: "$(cat /etc/cyrus/mover)"},
	}
	site.Namespace = &mbox.Namespace{Dot: true, Virtual: true, DefaultDomain: "example.org"}
	site.Outgoing.SMTPHost = "mta"
	pair := site
	pair.Replication = &Replication{}
	printed := Server{MUPDATE: Login{Name: "MUPDATE_AUTHNAME", Password: "MUPDATE_PASSWORD"}, Replication: &Replication{}}
	agentless := printed
	agentless.Replication = &Replication{Agentless: true, Host: "coordinators.example.org"}
	changes := slices.DeleteFunc(agentless.Options(), func(o Option) bool { return slices.Contains(printed.Options(), o) })

	for file, copies := range map[string][]string{
		"docs/reference/backend-manual-setup.md": {RenderOptions(manual.Options()), RenderEntries(manual.Entries()), manual.PushScript(),
			RenderOptions(printed.ReplicationOptions()), RenderEntries(printed.ReplicationEntries()), RenderOptions(changes), agentless.Sysctl()},
		"docs/guides/backends.md":             {RenderOptions(Outgoing{SMTPHost: "mta.example.org"}.Options())},
		"deploy/compose/mail/backend":         {RenderOptions(site.Options()), RenderOptions(pair.ReplicationOptions())},
		"deploy/compose/mail/cyrus.conf":      {RenderEntries(site.Entries())},
		"deploy/compose/mail/cyrus-pair.conf": {RenderEntries(pair.Entries())},
		"deploy/compose/mail/murder-push":     {site.PushScript()},
	} {
		text, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		blocks := blockDelimiter.Split(unindent(string(text)), -1)
		for _, want := range copies {
			if !slices.Contains(blocks, unindent(want)) {
				t.Errorf("%s needs a block with exactly these lines:\n%s", file, want)
			}
		}
	}
}

var blockDelimiter = regexp.MustCompile("(?m)^(```.*|.*<<'?END'?|END)\n")

func unindent(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(strings.TrimLeft(line, " "))
	}
	return b.String()
}
