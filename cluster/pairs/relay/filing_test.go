package relay

import (
	"fmt"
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
		f.add(c.ns, "user.kim", script, func(mbox.Name) bool { return false })

		slices.Sort(f.names)
		if names := slices.Compact(f.names); !slices.Equal(names, c.names) || f.anywhere != c.anywhere {
			t.Errorf(safety.Violation+"%s: got %v, anywhere %v", c.text, names, f.anywhere)
		}
	}
}

func TestWhichOwnFoldersAreCompared(t *testing.T) {
	exists := func(name mbox.Name) bool { return name == "user.kim" || name == "user.kim.work" }
	for text, want := range map[string]string{
		`discard;`:                     "[user.kim]",
		`redirect "lee@example.org";`:  "[user.kim]",
		`fileinto "work";`:             "[user.kim user.kim.work]",
		`implicit_keep_target "work";`: "[user.kim user.kim.work]",
		`fileinto "renamed";`:          "tree",
		`fileinto "work/${1}";`:        "tree",
		`snooze "09:00";`:              "tree",
		`archive "work";`:              "tree",
		`include :global "spam";`:      "tree",
		"fileinto text:\nwork\n.\n;":   "tree",
	} {
		script := cyrusadmin.Script{Name: "main"}
		script.Actions, script.Incomplete = sievescan.Actions("main", func(string) (string, bool) { return text, true })
		var f filing
		f.add(mbox.Namespace{Alt: true}, "user.kim", script, exists)

		got := fmt.Sprint(slices.Compact(f.own))
		if len(f.trees) > 0 {
			got = "tree"
		}
		if got != want {
			t.Errorf(safety.Violation+"%s: got %s, want %s", text, got, want)
		}
	}

	for _, script := range []cyrusadmin.Script{{}, {Name: "main", StoresUnnamed: true}, {Name: "main", FilesByID: true}} {
		var f filing
		f.add(mbox.Namespace{}, "user.kim.work", script, exists)
		if !slices.Equal(f.trees, []mbox.Name{"user.kim"}) {
			t.Errorf(safety.Violation+"%+v: got %+v", script, f)
		}
	}
}
