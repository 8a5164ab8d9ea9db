package imap

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// A pattern without "*" gives an administrator what it would give if all names were looked at.
func TestListOfLevels(t *testing.T) {
	r := newRig(t)
	d := r.login("A", "cyrus")
	rnd := rand.New(rand.NewPCG(3, 3))
	parts := []string{"user", "a", "b", "a b", "a-b", "a^b"}
	ask := func(pattern string) (lines []string) {
		t.Helper()
		d.send(`l LIST "" (` + pattern + `)`)
		for {
			line, err := d.r.ReadString('\n')
			if err != nil {
				t.Fatal(err)
			}
			if line = strings.TrimSpace(line); strings.HasPrefix(line, "l ") {
				return lines
			}
			lines = append(lines, line)
		}
	}
	for range 50 {
		var entries []mbox.Entry
		for range 1 + rnd.IntN(30) {
			var levels []string
			for range 1 + rnd.IntN(4) {
				levels = append(levels, parts[rnd.IntN(len(parts))])
			}
			entries = append(entries, mbox.Entry{Name: mbox.Name(strings.Join(levels, ".")), Location: "b1!default", State: mbox.Active})
		}
		slices.SortFunc(entries, func(a, b mbox.Entry) int { return mbox.OrderDB.Compare(a.Name, b.Name) })
		entries = slices.CompactFunc(entries, func(a, b mbox.Entry) bool { return a.Name == b.Name })
		r.dir.mu.Lock()
		r.dir.view = &memoryView{index: r.dir.view.index, entries: entries}
		r.dir.mu.Unlock()
		all := ask(`"*"`)
		name := func(line string) string {
			_, name, _ := strings.Cut(line, `"/" `)
			return strings.Trim(name, `"`)
		}
		for _, patterns := range [][]string{{"%"}, {"%/%"}, {"user/%"}, {"user/a/%"}, {"%/a/%"}, {"%", "user/a/%"}, {"user/%", "%/a/%", "a*"}, {"user/a", "user/a/b", "b/%"}} {
			pattern := `"` + strings.Join(patterns, `" "`) + `"`
			matches := func(ext string) bool {
				return slices.ContainsFunc(patterns, func(p string) bool { return mbox.CompilePattern("", p, '/').Match(mbox.Extern(ext)) })
			}
			level := func(ext string) bool {
				return slices.ContainsFunc(patterns, func(p string) bool {
					c := mbox.CompilePattern("", p, '/')
					return c.Levels() && c.Match(mbox.Extern(ext))
				})
			}
			want := make(map[string]bool)
			for _, line := range all {
				path := name(line)
				if matches(path) {
					want[line] = true
				}
				for i := range path {
					above := path[:i]
					isMailbox := slices.ContainsFunc(all, func(l string) bool { return name(l) == above })
					if path[i] == '/' && !isMailbox && level(above) {
						want[fmt.Sprintf(`* LIST (\NonExistent \HasChildren) "/" %s`, imapwire.Astring(above))] = true
					}
				}
			}
			got := ask(pattern)
			for _, line := range got {
				if !want[line] {
					t.Errorf("%s: unexpected or twice: %s", pattern, line)
				}
				delete(want, line)
			}
			if len(want) > 0 {
				t.Errorf("%s: missing %v in %q", pattern, want, got)
			}
			if t.Failed() {
				t.Fatalf("of %q", all)
			}
		}
	}
}
