//go:build cyrus || sim

package operations

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// buildWithout runs the go command as if some functions returned zero values at once. Each is given as FILE:NAME. An overlay
// keeps that fault out of the product's source.
func buildWithout(t *testing.T, functions []string, command []string, args ...string) {
	t.Helper()
	dir, replaced := t.TempDir(), map[string]string{}
	for i, function := range functions {
		path, name, _ := strings.Cut(function, ":")
		file, err := filepath.Abs("../../" + path)
		if err != nil {
			t.Fatal(err)
		}

		current := file
		if earlier, ok := replaced[file]; ok {
			current = earlier
		}
		replaced[file] = filepath.Join(dir, fmt.Sprint(i, ".go"))
		if err := disable(current, replaced[file], name); err != nil {
			t.Fatalf("%s: %v", function, err)
		}
	}

	overlay, err := json.Marshal(struct{ Replace map[string]string }{replaced})
	if err == nil {
		err = os.WriteFile(dir+"/overlay.json", overlay, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}

	// With the Makefile's flags, only the changed packages and their importers are compiled again.
	build := exec.Command("nice", slices.Concat([]string{"go"}, command, []string{"-trimpath", "-overlay", dir + "/overlay.json"}, args)...)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// disable copies a Go file, and has one function return zero values at once.
func disable(from, to, name string) error {
	source, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	file, err := parser.ParseFile(token.NewFileSet(), from, source, 0)
	if err != nil {
		return err
	}

	offset := func(p token.Pos) int { return int(p - file.FileStart) }
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if !ok || f.Name.Name != name || f.Type.Results == nil {
			continue
		}

		var zeros []string
		for _, result := range f.Type.Results.List {
			zero := fmt.Sprintf("*new(%s)", source[offset(result.Type.Pos()):offset(result.Type.End())])
			zeros = append(zeros, slices.Repeat([]string{zero}, max(len(result.Names), 1))...)
		}
		early := " if true { return " + strings.Join(zeros, ", ") + " };"
		return os.WriteFile(to, slices.Insert(source, offset(f.Body.Lbrace)+1, []byte(early)...), 0o600)
	}
	return fmt.Errorf("the file has no function %s with results: adapt the test", name)
}

// waitsForReplica are the functions without which frontends admit and confirm every write at once.
var waitsForReplica = []string{"cluster/backends/syncrep/syncrep.go:Admit", "cluster/backends/syncrep/syncrep.go:Confirm"}
