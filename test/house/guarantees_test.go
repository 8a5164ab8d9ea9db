package house

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var testLink = regexp.MustCompile(`\[(Test\w+)\]\(([^)]+)\)`)

// Readers trust a guarantee because of its test, so that test must not be renamed or removed unnoticed.
func TestEachGuaranteeNamesATest(t *testing.T) {
	const dir = "../../docs/reference"
	page, err := os.ReadFile(dir + "/failure-modes.md")
	if err != nil {
		t.Fatal(err)
	}

	_, rows, _ := strings.Cut(string(page), "---|\n")
	rows, _, _ = strings.Cut(rows, "\n\n")

	for row := range strings.SplitSeq(rows, "\n") {
		links := testLink.FindAllStringSubmatch(row, -1)
		if len(links) == 0 {
			t.Errorf("no test is named in %q", row)
		}

		for _, m := range links {
			if !declaresTest(t, filepath.Join(dir, m[2]), m[1]) {
				t.Errorf("%s has no %s", m[2], m[1])
			}
		}
	}
}

func declaresTest(t *testing.T, dir, name string) bool {
	t.Helper()
	files, err := filepath.Glob(dir + "/*_test.go")
	if err != nil {
		t.Fatal(err)
	}

	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(source), "\nfunc "+name+"(") {
			return true
		}
	}
	return false
}
