package house

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// maxLines is how long a source file may be. A file has one job; one that outgrows this has two.
const maxLines = 600

// doors is how many exported types, functions and methods a package of the cluster may have. A number rises only with
// a reason, in the change that needs it: a new operation for operators is one. cluster/admin has none: its types are
// what operators' tools exchange with a node.
var doors = map[string]int{
	"cluster":                     39,
	"cluster/backends":            67,
	"cluster/backup":              19,
	"cluster/moves/balance":       10,
	"cluster/members/bootstrap":   8,
	"cluster/backends/capacity":   4,
	"cluster/backends/checkup":    9,
	"cluster/backends/delegate":   6,
	"cluster/members/clone":       8,
	"cluster/consensus/commit":    39,
	"cluster/consensus/compare":   7,
	"cluster/operator/debug":      4,
	"cluster/migration/cutover":   11,
	"cluster/backends/grants":     7,
	"cluster/backends/health":     25,
	"cluster/moves/drain":         12,
	"cluster/backends/enroll":     15,
	"cluster/members/election":    4,
	"cluster/console":             10,
	"cluster/operator/events":     6,
	"cluster/mailboxes/search":    4,
	"cluster/service/timeline":    2,
	"cluster/pairs/failover":      29,
	"cluster/peer/gossip":         16,
	"cluster/members/handover":    5,
	"cluster/peer/identity":       68,
	"cluster/members/isolation":   3,
	"cluster/service/jobs":        25,
	"cluster/members/jointoken":   14,
	"cluster/consensus/lead":      32,
	"cluster/consensus/lineage":   33,
	"cluster/consensus/logfile":   11,
	"cluster/members/membership":  40,
	"cluster/migration":           23,
	"cluster/pairs/relay":         32,
	"cluster/pairs/switchover":    11,
	"cluster/pairs/diff":          20,
	"cluster/pairs/zone":          10,
	"cluster/moves/move":          31,
	"cluster/operator":            24,
	"cluster/peer/outcome":        9,
	"cluster/members/pki":         12,
	"cluster/admin/plans":         5,
	"cluster/mailboxes/reconcile": 22,
	"cluster/members/removal":     5,
	"cluster/consensus/replica":   28,
	"cluster/members/rollback":    9,
	"cluster/service":             40,
	"cluster/operator/settings":   5,
	"cluster/users/sessions":      11,
	"cluster/operator/status":     15,
	"cluster/consensus/storage":   26,
	"cluster/peer/transport":      47,
	"cluster/admin/names":         12,
	"cluster/users/privileged":    4,
	"cluster/users/userlock":      6,
	"cluster/mailboxes/undelete":  6,
	"cluster/mailboxes/provision": 32,
	"cluster/backends/mtawait":    7,
	"cluster/pairs/syncrep":       27,
	"cluster/users/userstatus":    10,

	"cluster/backup/mailrestore":  9,
	"cluster/backup/mailbackup":   25,
	"cluster/mailboxes/nearquota": 3,
	"cluster/pairs/supervisor":    29,
	"cluster/pairs/pairstatus":    17,
	"cluster/pairs/pairhistory":   4,
	"cluster/pairs/restored":      5,
	"cluster/pairs/pairoptions":   6,
	"cluster/pairs/replication":   39,

	"cluster/pairs/failover/decide": 51,
	"cluster/pairs/pairjob":         29,
	"cluster/pairs/recovery":        10,
}

// maxNodeMethods is how many methods, exported or not, cluster.Node and its wrappers may have together. A wrapper is
// any type of the package that holds a Node, directly or through another wrapper.
const maxNodeMethods = 110

func TestFilesAreShort(t *testing.T) {
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		data, err := os.ReadFile(path)
		if n := strings.Count(string(data), "\n"); n > maxLines {
			t.Errorf("%s has %d lines, at most %d are allowed: split it by what it does", path, n, maxLines)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestDoorsAreNarrow(t *testing.T) {
	found := make(map[string]int)
	for dir, files := range sources(t, "../../cluster") {
		for _, f := range files {
			found[dir] += exported(f)
		}
	}
	for dir, n := range found {
		if limit := doors[dir]; n > limit && dir != "cluster/admin" {
			t.Errorf("%s exports %d types, functions and methods, at most %d are allowed: does a caller need them all?", dir, n, limit)
		}
	}
}

func TestNodeIsSmall(t *testing.T) {
	files := sources(t, "../../cluster")["cluster"]
	total, byType := 0, make(map[string]int)
	for typ := range wrappers(files, "Node") {
		for _, f := range files {
			byType[typ] += methodsOf(f, typ)
		}
		total += byType[typ]
	}
	t.Logf("%d methods: %v", total, byType)
	if total > maxNodeMethods {
		t.Errorf("cluster.Node and its wrappers have %d methods, at most %d are allowed: write the feature as a service (cluster/service)", total, maxNodeMethods)
	}
}

func TestWrappersAreFound(t *testing.T) {
	f, err := parser.ParseFile(token.NewFileSet(), "", `package p
		type indirect struct{ list []field }
		type field struct{ n *Node }
		type embedded struct{ *Node }
		type converted Node
		type unrelated struct{ Node string; rec fsm.Node }`, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	got := slices.Sorted(maps.Keys(wrappers([]*ast.File{f}, "Node")))
	if want := []string{"Node", "converted", "embedded", "field", "indirect"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// wrappers returns a type and all types of its package whose definitions refer to it, directly or not.
func wrappers(files []*ast.File, typ string) map[string]bool {
	found := map[string]bool{typ: true}
	for before := 0; before < len(found); {
		before = len(found)
		for _, f := range files {
			for n := range ast.Preorder(f) {
				if s, ok := n.(*ast.TypeSpec); ok && refersTo(s.Type, found) {
					found[s.Name.Name] = true
				}
			}
		}
	}
	return found
}

func refersTo(typ ast.Expr, names map[string]bool) (refers bool) {
	ast.Inspect(typ, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			refers = refers || names[n.Name]
		case *ast.Field: // its names are not types
			refers = refers || refersTo(n.Type, names)
			return false
		case *ast.SelectorExpr: // a type of another package
			return false
		}
		return true
	})
	return refers
}

// sources parses the source files below a directory, by package.
func sources(t *testing.T, root string) map[string][]*ast.File {
	t.Helper()
	pkgs := make(map[string][]*ast.File)
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		dir := strings.TrimPrefix(filepath.ToSlash(filepath.Dir(path)), "../../")
		pkgs[dir] = append(pkgs[dir], f)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return pkgs
}

// exported counts types, functions and methods that other packages can use.
func exported(f *ast.File) (n int) {
	for _, d := range f.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			if d.Name.IsExported() && (d.Recv == nil || ast.IsExported(receiver(d))) {
				n++
			}
		case *ast.GenDecl:
			for _, s := range d.Specs {
				if s, ok := s.(*ast.TypeSpec); ok && s.Name.IsExported() {
					n++
				}
			}
		}
	}
	return n
}

func methodsOf(f *ast.File, typ string) (n int) {
	for _, d := range f.Decls {
		if d, ok := d.(*ast.FuncDecl); ok && d.Recv != nil && receiver(d) == typ {
			n++
		}
	}
	return n
}

func receiver(d *ast.FuncDecl) string {
	t := d.Recv.List[0].Type
	if p, ok := t.(*ast.StarExpr); ok {
		t = p.X
	}
	if g, ok := t.(*ast.IndexExpr); ok {
		t = g.X
	}
	if id, ok := t.(*ast.Ident); ok {
		return id.Name
	}
	return ""
}
