package house

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A server's role is derived once, in fsm.View.Pair. Only the files that change or print a pair name the stored fields.
func TestOneModelOfAPair(t *testing.T) {
	const root = "../../"
	fields := []string{"ReplicaOf", "Fence", "Successor"}
	allowed := []string{"cluster/pairs/pairjob/transitions.go", "cluster/backends/describe.go", "cluster/backends/list.go",
		"cluster/admin", "cluster/console", "cluster/operator"} // these read the admin API's fields of the same names

	err := filepath.WalkDir(root+"cluster", func(path string, _ fs.DirEntry, err error) error {
		name := strings.TrimPrefix(filepath.ToSlash(path), root)
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || anyUnder(name, allowed) {
			return err
		}
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}

		for n := range ast.Preorder(file) {
			if id, ok := n.(*ast.Ident); ok && slices.Contains(fields, id.Name) {
				t.Errorf("%s names %s: use View.Pair", positions.Position(id.Pos()), id.Name)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
