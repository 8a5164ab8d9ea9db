package house

import (
	"os"
	"strings"
	"testing"

	"murder/internal/release"
)

// A reader of the sources learns the release from these pages, so they must change with it.
func TestPagesNameTheRelease(t *testing.T) {
	for name, want := range map[string]string{
		"README.md":    "This is release " + release.Version + ".",
		"CHANGELOG.md": "\n## " + release.Version,
	} {
		page, err := os.ReadFile("../../" + name)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(page), want) {
			t.Errorf("%s lacks %q", name, want)
		}
	}
}
