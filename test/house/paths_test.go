package house

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// A rule about a path that is gone passes without checking anything, and a page that names one misleads.
func TestNamedPathsExist(t *testing.T) {
	root := os.DirFS("../..")
	named := regexp.MustCompile("[\"`](?:murder/|\\.\\./\\.\\./)?((?:cluster|cmd|fsm|internal|lmtp|mupdate|proxy|test)/[a-z0-9_/.-]*[a-z0-9])/?[\"`:]")

	count := 0
	for _, pattern := range []string{"test/house/*.go", "test/operations/planted_test.go", "test/operations/overlay_test.go", "docs/design/*.md", "CONTRIBUTING.md", "test/README.md"} {
		files, err := fs.Glob(root, pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		for _, file := range files {
			text, err := fs.ReadFile(root, file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range named.FindAllStringSubmatch(string(text), -1) {
				count++
				if _, err := fs.Stat(root, m[1]); err != nil {
					t.Errorf("%s names %s, which does not exist", file, strings.Trim(m[0], "\"`:"))
				}
			}
		}
	}
	if count < 200 {
		t.Errorf("only %d paths were found", count)
	}
}
