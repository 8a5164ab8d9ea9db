package house

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"murder/test/kit/harness"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^```.*?^```")
	codeSpan  = regexp.MustCompile("`[^`\n]*`")
	heading   = regexp.MustCompile(`(?m)^#{1,6} +(.*)$`)
	notInSlug = regexp.MustCompile(`[^\pL\pN _-]`)
	link      = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	citation  = regexp.MustCompile(`\bdocs/[\w/-]+\.md(?:#[\w-]+)?`)
)

// anchors returns the anchors that GitHub gives to the headings of a page.
func anchors(page []byte) []string {
	var all []string
	seen := map[string]int{}
	for _, m := range heading.FindAllSubmatch(codeBlock.ReplaceAll(page, nil), -1) {
		slug := strings.ReplaceAll(notInSlug.ReplaceAllString(strings.ToLower(string(m[1])), ""), " ", "-")
		anchor := slug
		if n := seen[slug]; n > 0 {
			anchor += "-" + strconv.Itoa(n)
		}
		seen[slug]++
		all = append(all, anchor)
	}
	return all
}

// references returns the Markdown links of a file, and the pages that it cites as docs/NAME.md, relative to the root.
func references(name string, text []byte) []string {
	refs := citation.FindAllString(string(text), -1)
	if path.Ext(name) != ".md" {
		return refs
	}
	prose := codeSpan.ReplaceAll(codeBlock.ReplaceAll(text, nil), nil)
	for _, m := range link.FindAllSubmatch(prose, -1) {
		switch target := string(m[1]); {
		case strings.Contains(target, ":"): // a URL
		case strings.HasPrefix(target, "#"):
			refs = append(refs, name+target)
		default:
			refs = append(refs, path.Join(path.Dir(name), target))
		}
	}
	return refs
}

// brokenReferences checks pages, Go sources other than tests, and everything below deploy.
func brokenReferences(t *testing.T, tree fs.FS) (broken []string, checked int) {
	t.Helper()
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "bin", "dist", "generated", "testdata"}, d.Name()):
			return fs.SkipDir
		case d.IsDir(), strings.HasSuffix(name, "_test.go"):
			return nil
		case path.Ext(name) != ".md" && path.Ext(name) != ".go" && !strings.HasPrefix(name, "deploy/"):
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		for _, ref := range references(name, text) {
			checked++
			if !resolves(tree, ref) {
				broken = append(broken, name+": "+ref)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return broken, checked
}

func resolves(tree fs.FS, ref string) bool {
	file, anchor, hasAnchor := strings.Cut(ref, "#")
	if slices.ContainsFunc([]string{"bin", "dist", "docs/generated"}, func(built string) bool { return under(file, built) }) {
		return false // a fresh clone lacks it
	}
	if !hasAnchor {
		_, err := fs.Stat(tree, file)
		return err == nil
	}
	page, err := fs.ReadFile(tree, file)
	return err == nil && slices.Contains(anchors(page), anchor)
}

func TestLinksResolve(t *testing.T) {
	broken, checked := brokenReferences(t, os.DirFS("../.."))
	for _, ref := range broken {
		t.Errorf("%s: no such file or heading", ref)
	}
	if checked < 100 {
		t.Errorf("only %d references were found", checked)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	broken, _ := brokenReferences(t, fstest.MapFS{
		"README.md": {Data: []byte("[a](docs/a.md#use-n) [b](gone.md) [c](https://example.org) `[d](code.md)` [e](bin/a)")},
		"bin/a":     {},
		"docs/a.md": {Data: []byte("# Use `%n`\n```\n# comment\n```\n## Use n\n[a](#use-n-1) [b](#comment) [c](../README.md)")},
		"main.go":   {Data: []byte(`"see docs/a.md and docs/b.md"`)},
	})
	want := []string{"README.md: gone.md", "README.md: bin/a", "docs/a.md: docs/a.md#comment", "main.go: docs/b.md"}
	if !slices.Equal(broken, want) {
		t.Errorf("got %q, want %q", broken, want)
	}
}

// During an upgrade, nodes of the latest release print their links for an operator who reads this manual.
func TestLinksOfTheLatestReleaseResolve(t *testing.T) {
	release := harness.Latest()
	top := release.Require(t)
	lines, err := exec.Command("git", "-C", top, "grep", "-Ih", "docs/", release.Commit, "--", "*.go", "deploy", ":!test", ":!*_test.go").Output()
	if err != nil {
		t.Fatal(err)
	}

	for _, ref := range slices.Compact(slices.Sorted(slices.Values(citation.FindAllString(string(lines), -1)))) {
		if !resolves(os.DirFS(top), ref) {
			t.Errorf("release %s prints %s; keep that page or heading", release.Commit, ref)
		}
	}
}
