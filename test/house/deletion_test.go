package house

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Every deletion of mail on a backend passes through cyrussync.Delete, which has the safety rules. So only one file writes
// the commands that delete, and only the file of Delete calls the methods that send them.
func TestOneWayToDelete(t *testing.T) {
	const commands, rules = "internal/cyrusadmin/discard.go", "internal/cyrussync/delete.go"
	deletes := regexp.MustCompile(`\b(LOCALDELETE|(LOCAL_)?UN(MAILBOX|USER))\b`)
	// A client of a frontend deletes its own mail; nothing else may.
	imapDeletes := regexp.MustCompile(`^.(DELETE|EXPUNGE|UID EXPUNGE|CLOSE)( [^/]| ?.$)`)
	adminCode := []string{"internal/cyrusadmin", "internal/cyrussync", "internal/backendcheck", "cluster/backends",
		"cluster/pairs", "cluster/mailboxes", "cluster/moves", "cluster/migration", "cluster/backup"}

	files := map[string]*ast.File{}
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		name := strings.TrimPrefix(filepath.ToSlash(path), "../../")
		if err != nil || d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || anyUnder(name, []string{"test", "internal/demo"}) {
			return err
		}
		files[name], err = parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	var methods []string
	for _, decl := range files[commands].Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && strings.Contains(f.Name.Name, "Remove") {
			methods = append(methods, f.Name.Name)
		}
	}
	if len(methods) < 3 {
		t.Fatalf("%s has only the methods %q", commands, methods)
	}
	// The unexported steps of Delete are for its own files.
	steps := []string{"remove", "removeUnreplicated", "removeOlder", "removeFromReplica"}
	for name, f := range files {
		for n := range ast.Preorder(f) {
			switch n := n.(type) {
			case *ast.BasicLit:
				if name != commands && (deletes.MatchString(n.Value) || anyUnder(name, adminCode) && imapDeletes.MatchString(n.Value)) {
					t.Errorf("%s has the command %s: use cyrussync.Delete", name, n.Value)
				}
			case *ast.Ident:
				if name != commands && name != rules && (slices.Contains(methods, n.Name) ||
					under(name, "internal/cyrussync") && name != "internal/cyrussync/wipe.go" && slices.Contains(steps, n.Name)) {
					t.Errorf("%s uses %s: use cyrussync.Delete", name, n.Name)
				}
			}
		}
	}
}
