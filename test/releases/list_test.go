package releases

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// go test -run would silently run nothing for a test that has been renamed.
func TestListedTestsExist(t *testing.T) {
	list, err := os.ReadFile("tests.txt")
	if err != nil {
		t.Fatal(err)
	}
	var sources strings.Builder
	for _, suite := range []string{"cyrus", "imapcyrus", "delivery", "moves"} { // as RELEASE_SUITES in the Makefile
		files, err := filepath.Glob("../" + suite + "/*_test.go")
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			sources.Write(text)
		}
	}
	for line := range strings.Lines(string(list)) {
		if name := strings.TrimSpace(line); name != "" && name[0] != '#' && !strings.Contains(sources.String(), "\nfunc "+name+"(") {
			t.Errorf("tests.txt lists %s, which does not exist", name)
		}
	}
}
