package house

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// historyReaders use the map's history for something other than a mailbox's identity.
var historyReaders = map[string]string{
	"cluster/mailboxes/reconcile/migrating.go": "picks recent records to verify",
	"cluster/mailboxes/reconcile/repair.go":    "asks whether a restore wrote a record, and allows for overflow",
	"cluster/operator/events/events.go":        "prints events",
	"cluster/migration/direct.go":              "reports recent writes at the old master",
	"cluster/migration/lead.go":                "skips changes that came from the old master",
	"cluster/admin/names/names.go":             "chooses among spellings",
	"cluster/operator/findings.go":             "reports recent events",
	"cluster/operator/records.go":              "prints events",
}

// The history drops old events, so a guard that reads it directly stops working on a large site.
func TestOneReaderOfTheHistory(t *testing.T) {
	const root = "../../"
	unused := maps.Clone(historyReaders)

	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		name := strings.TrimPrefix(filepath.ToSlash(path), root)
		if slices.Contains([]string{"bin", "fsm", "test", "cluster/consensus/lineage"}, name) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}

		for n := range ast.Preorder(file) {
			if !readsHistory(n) {
				continue
			}
			delete(unused, name)
			if historyReaders[name] == "" {
				t.Errorf("%s reads the map's history: use cluster/consensus/lineage", positions.Position(n.Pos()))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for name := range unused {
		t.Errorf("%s no longer reads the history: remove it from the list", name)
	}
}

// readsHistory recognizes the methods of fsm.View. They return nothing, unlike their namesakes in the admin API.
func readsHistory(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.SelectorExpr:
		return n.Sel.Name == "LatestEvents"
	case *ast.ExprStmt:
		if call, ok := n.X.(*ast.CallExpr); ok {
			method, ok := call.Fun.(*ast.SelectorExpr)
			return ok && (method.Sel.Name == "Events" || method.Sel.Name == "History")
		}
	}
	return false
}
