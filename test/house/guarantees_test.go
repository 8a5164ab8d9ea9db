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
	for _, row := range tableRows(t, "failure-modes.md", "") {
		checkNamesATest(t, row)
	}
}

const referenceDir = "../../docs/reference"

// tableRows returns the first table after a text on a page of the reference.
func tableRows(t *testing.T, name, after string) []string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(referenceDir, name))
	if err != nil {
		t.Fatal(err)
	}

	_, rows, _ := strings.Cut(string(page), after)
	_, rows, found := strings.Cut(rows, "---|\n")
	if !found {
		t.Fatalf("%s has no table after %q", name, after)
	}
	rows, _, _ = strings.Cut(rows, "\n\n")
	return strings.Split(rows, "\n")
}

func checkNamesATest(t *testing.T, claim string) {
	t.Helper()
	links := testLink.FindAllStringSubmatch(claim, -1)
	if len(links) == 0 {
		t.Errorf("no test is named in %q", claim)
	}

	for _, m := range links {
		if !declaresTest(t, filepath.Join(referenceDir, m[2]), m[1]) {
			t.Errorf("%s has no %s", m[2], m[1])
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
