//go:build cyrus || sim

package operations

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// plantedVariable selects one of the faults in a program of buildWithout.
const plantedVariable = "MURDER_PLANTED"

// buildWithout runs the go command as if some functions returned zero values at once. Each is given as FILE:NAME, with the value
// that plantedVariable must have for that. An overlay keeps these faults out of the product's source.
func buildWithout(t *testing.T, functions map[string]string, command []string, args ...string) {
	t.Helper()
	dir, replaced := t.TempDir(), map[string]string{}
	for i, function := range slices.Sorted(maps.Keys(functions)) {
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
		if err := disable(current, replaced[file], name, functions[function]); err != nil {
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

// disable copies a Go file, and has one function return at once. With NAME=RESULT it returns that, and not zero values.
func disable(from, to, function, fault string) error {
	name, results, _ := strings.Cut(function, "=")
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
		results = cmp.Or(results, strings.Join(zeros, ", "))

		alias := "osFor" + name // unlike any other import of the file
		early := fmt.Appendf(nil, " if %s.Getenv(%q) == %q { return %s };", alias, plantedVariable, fault, results)
		source = slices.Insert(source, offset(f.Body.Lbrace)+1, early...)
		source = slices.Insert(source, offset(file.Name.End()), fmt.Appendf(nil, `; import %s "os"`, alias)...)
		return os.WriteFile(to, source, 0o600)
	}
	return fmt.Errorf("the file has no function %s with results: adapt the test", name)
}

// waitsForReplica are the functions without which frontends admit and confirm every write at once.
var waitsForReplica = []string{"cluster/pairs/syncrep/syncrep.go:Admit", "cluster/pairs/syncrep/syncrep.go:Confirm"}
