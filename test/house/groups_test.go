package house

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// levels orders the groups of packages in cluster. A group imports only those with a lower level.
var levels = map[string]int{
	"peer": 1, "admin": 2, "consensus": 3, "service": 4, "members": 5,
	"operator": 6, "backends": 6,
	"migration": 7, "users": 7, "pairs": 7,
	"mailboxes": 8, "moves": 9,
	"backup": 10, "console": 11,
}

// groupOf returns "" for a package outside the groups.
func groupOf(importPath string) string {
	rest, inside := strings.CutPrefix(importPath, "murder/cluster/")
	if !inside {
		return ""
	}
	group, _, _ := strings.Cut(rest, "/")
	return group
}

// covers reports whether a name in an import rule stands for a package. The package that is named like its group stands only for itself.
func covers(name, importPath string) bool {
	if name == "murder/cluster/"+groupOf(name) {
		return importPath == name
	}
	return under(importPath, name)
}

func TestGroupsImportLowerLevels(t *testing.T) {
	for _, p := range list(t) {
		group := groupOf(p.ImportPath)
		if group != "" && levels[group] == 0 {
			t.Errorf("%s is in no group: move it into one, or add its folder to levels", p.ImportPath)
		}

		for _, imp := range p.Imports {
			other := groupOf(imp)
			feature := strings.HasPrefix(imp, "murder/cluster/backends/") && imp != "murder/cluster/backends/health" ||
				levels[other] > levels["backends"] && imp != "murder/cluster/migration"
			switch {
			case group != "" && (imp == "murder/cluster" || other != group && levels[other] >= levels[group]):
				t.Errorf("%s imports %s, whose level is not lower: declare an interface, and connect it in cmd/murderd", p.ImportPath, imp)
			case p.ImportPath == "murder/cluster" && feature:
				t.Errorf("%s imports %s: only cmd/murderd adds a feature to a node", p.ImportPath, imp)
			}
		}
	}
}

func TestArchitectureShowsTheLevels(t *testing.T) {
	page, err := os.ReadFile("../../docs/design/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	for group, level := range levels {
		if !regexp.MustCompile(`(?m)^\| ` + strconv.Itoa(level) + " \\| `" + group + "` ").Match(page) {
			t.Errorf("the architecture page lacks the group %s at level %d", group, level)
		}
	}
}
