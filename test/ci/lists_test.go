package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// go test -run would silently run nothing for a test that has been renamed or moved.
func TestListedTestsExist(t *testing.T) {
	makefile := readFile(t, "../../Makefile")
	for list, variable := range map[string]string{"cyrus.txt": "SHORT_SUITES", "slow.txt": "SLOW_SUITES", "upgrade.txt": "UPGRADE_SUITES",
		"norace.txt": "NO_RACE_SUITES", "../releases/tests.txt": "RELEASE_SUITES"} {
		_, suites, _ := strings.Cut(makefile, "\n"+variable+" = ")
		suites, _, _ = strings.Cut(suites, "\n")
		var sources strings.Builder
		for suite := range strings.FieldsSeq(suites) {
			files, err := filepath.Glob(filepath.Join("../..", suite, "*_test.go"))
			if err != nil {
				t.Fatal(err)
			}
			for _, file := range files {
				sources.WriteString(readFile(t, file))
			}
		}
		for _, name := range regexp.MustCompile(`(?m)^[^#/\n]+`).FindAllString(readFile(t, list), -1) {
			if !strings.Contains(sources.String(), "\nfunc "+name+"(") {
				t.Errorf("%s lists %s, which is not in the Makefile's %s", list, name, variable)
			}
		}
	}
}
