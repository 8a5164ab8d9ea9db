package relay

import (
	"slices"
	"testing"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/sievescan"
	"murder/test/kit/safety"
)

func TestWhereAScriptCanFile(t *testing.T) {
	plain, alt := mbox.Namespace{Dot: true}, mbox.Namespace{Alt: true}
	for _, c := range []struct {
		ns       mbox.Namespace
		text     string
		names    []mbox.Name
		anywhere bool
	}{
		{plain, `redirect "kim@example.org"; fileinto "INBOX.lists"; fileinto "INBOX.lists.${1}";`, nil, false},
		{plain, `fileinto "team"; fileinto :copy "user.lee.in";`, []mbox.Name{"team", "user.lee.in"}, false},
		{alt, `fileinto "team"; fileinto "lists/${1}"; fileinto "Shared Folders/Büro";`, []mbox.Name{"B&APw-ro"}, false},
		{alt, `fileinto "Other Users/lee/B&APw-ro";`, []mbox.Name{"user.lee.B&-APw-ro", "user.lee.B&APw-ro"}, false},
		{plain, `fileinto "user.${to}";`, nil, true},
		{plain, `fileinto "INBOX${x}";`, nil, true},
		{alt, `fileinto "Shared Folders/${x}";`, nil, true},
		{alt, `fileinto "${x}";`, nil, true},
		{alt, "fileinto text:\r\nteam\r\n.\r\n;", nil, true},
		{alt, `include :global "spam";`, nil, true},
	} {
		var script cyrusadmin.Script
		script.Actions, script.Incomplete = sievescan.Actions("main", func(string) (string, bool) { return c.text, true })
		var f filing
		f.add(c.ns, "user.kim", script)

		slices.Sort(f.names)
		if names := slices.Compact(f.names); !slices.Equal(names, c.names) || f.anywhere != c.anywhere {
			t.Errorf(safety.Violation+"%s: got %v, anywhere %v", c.text, names, f.anywhere)
		}
	}
}
