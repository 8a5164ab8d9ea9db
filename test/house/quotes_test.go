package house

import (
	"io/fs"
	"os"
	"strings"
	"testing"
)

// Operators search the troubleshooting page for the text in their log, so it must quote what the programs write.
func TestTroubleshootingQuotesRealMessages(t *testing.T) {
	root := os.DirFS("../..")
	var source strings.Builder
	err := fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(root, name)
		source.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	page, err := fs.ReadFile(root, "docs/runbooks/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "## By log message\n")
	table, _, _ = strings.Cut(table, "\n## ")
	quoted := 0
	for line := range strings.Lines(table) {
		row, isRow := strings.CutPrefix(line, "|")
		if !isRow {
			continue
		}
		first, _, _ := strings.Cut(row, "|")
		for _, message := range codeSpan.FindAllString(first, -1) {
			quoted++
			if !strings.Contains(source.String(), strings.Trim(message, "`")) {
				t.Errorf("no program writes %s", message)
			}
		}
	}
	if quoted == 0 {
		t.Error("the page quotes no log message")
	}
}
