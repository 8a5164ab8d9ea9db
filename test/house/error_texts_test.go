package house

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

const foreignText = "another program's or a library's text"

// textMatchers are the files that may look into the text of an error, and why.
var textMatchers = map[string]string{
	"cluster/mailboxes/provision/rename.go":          foreignText,
	"cluster/operator/impact.go":                     foreignText,
	"cluster/raft.go":                                foreignText,
	"cmd/murderctl/commands/upgrade_certificates.go": foreignText,
	"internal/backendcheck/closed.go":                foreignText,
	"internal/backendcheck/diagnose.go":              foreignText,
	"internal/config/load.go":                        foreignText,
	"internal/cyrusadmin/hollow.go":                  foreignText,
	"internal/cyrusadmin/quota.go":                   foreignText,
	"internal/listen/https.go":                       foreignText,
	"internal/tlsconf/tlsconf.go":                    foreignText,

	"cluster/admin/unknown_server.go":      "frontends send no code, and the warning against registering such a server must not be lost",
	"cluster/backends/checkup/logins.go":   "0.6.0 does not mark the refusals of a right password",
	"cluster/moves/move/findings.go":       "a job item stores only a text, whose prefix is a constant",
	"cmd/murderctl/commands/leave.go":      "a refusal between nodes has no room for a code",
	"cmd/murderctl/commands/repeatable.go": "0.6.0 sends no code, nor does a refusal between nodes",
	"internal/auth/mechanisms.go":          "it checks that nothing was added to a sentinel's text",
}

// Our own messages get reworded, so decisions use errors.Is or an admin.ErrorCode. The test sees only direct uses of a text.
func TestErrorTextsAreNotMatched(t *testing.T) {
	root, found := os.DirFS("../.."), map[string]bool{}
	err := fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || under(name, "test") {
			return err
		}
		files := token.NewFileSet()
		f, err := parser.ParseFile(files, "../../"+name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for n := range ast.Preorder(f) {
			if !matchesErrorText(n) {
				continue
			}
			found[name] = true
			if textMatchers[name] == "" {
				t.Errorf("%s matches the text of an error: use errors.Is or an admin.ErrorCode", files.Position(n.Pos()))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	for name := range textMatchers {
		if !found[name] {
			t.Errorf("%s no longer matches a text: remove it from textMatchers", name)
		}
	}
}

func matchesErrorText(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CallExpr:
		f, ok := n.Fun.(*ast.SelectorExpr)
		return ok && slices.Contains([]string{"Contains", "HasPrefix", "HasSuffix", "Cut", "CutPrefix", "CutSuffix", "Index", "EqualFold"}, f.Sel.Name) &&
			len(n.Args) == 2 && slices.ContainsFunc(n.Args, isErrorText) && !isLiteral(n.Args[1], `"\n"`)
	case *ast.BinaryExpr:
		return (n.Op == token.EQL || n.Op == token.NEQ) && isErrorText(n.X) && isFixedText(n.Y)
	case *ast.SwitchStmt:
		call, ok := n.Tag.(*ast.CallExpr)
		return ok && isErrorText(call)
	}
	return false
}

// isErrorText recognizes err.Error(), and the fields in which such texts travel.
func isErrorText(e ast.Expr) bool {
	if call, ok := e.(*ast.CallExpr); ok && len(call.Args) == 0 {
		e = call.Fun
	}
	field, ok := e.(*ast.SelectorExpr)
	return ok && slices.Contains([]string{"Error", "LastError", "Message", "Problem", "Refusal", "Refused"}, field.Sel.Name)
}

// isFixedText recognizes a literal that is not empty, and another error's text.
func isFixedText(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BasicLit:
		return e.Kind == token.STRING && e.Value != `""`
	case *ast.CallExpr:
		return isErrorText(e)
	}
	return false
}

func isLiteral(e ast.Expr, value string) bool {
	literal, ok := e.(*ast.BasicLit)
	return ok && literal.Value == value
}
