package sievescan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/seed"
)

// scanAlone scans a script. Each that it includes, includes another.
func scanAlone(script string) ([]Action, string) {
	return Actions("main", func(name string) (string, bool) {
		if name == "main" {
			return script, true
		}
		return fmt.Sprintf(`include "%.40s+";`, name), true
	})
}

func TestNotifyNamesOnlyRecipients(t *testing.T) {
	for script, want := range map[string]string{
		`notify :from "f" :MESSAGE "private" "mailto:a@x"; discard;`:      "1:notify(mailto:a@x)! 1:discard()!",
		`notify :method "mailto" :options ["a", "b"] :message "private";`: "1:notify(mailto a b)!",
		"notify :message text:\nprivate\n.\n\"mailto:a@x\";":              "1:notify(mailto:a@x)!",
	} {
		if got := summary(script); got != want {
			t.Errorf("%q: got %q, want %q", script, got, want)
		}
	}
}

func TestEveryLimitIsReported(t *testing.T) {
	nested := func(n int) string { return strings.Repeat("if x {", n) + strings.Repeat("}", n) }
	for _, c := range []struct {
		before, want string
		found        bool // the redirect that follows
	}{
		{strings.Repeat(`fileinto "a";`, maxActions), "", true},
		{strings.Repeat(`fileinto "a";`, maxActions+1), "500 fileinto", true},
		{strings.Repeat(`notify "a";`, maxActions+1), "500 notify", true},
		{strings.Repeat(`redirect "a";`, maxActions), "500 redirect", false},
		{nested(maxDepth), "", true},
		{nested(maxDepth + 1), "nested blocks", false},
		{`include "a";`, "31 scripts", true},
		{`/** a **/ if body :text:contains "a" {}`, "", true},
		{"/* **/ stop; */", "unusual syntax", false},
		{"vacation text:\na\n.\r;", "unusual syntax", false},
		{"vacationtext:\n\"\n.\n;", "unusual syntax", false},
		{"ifnot true { stop; }", "unusual syntax", false},
		{`archive "a";`, `unknown command "archive"`, true},
		{`require "x"; set "a" "b"; addflag "c"; vacation "d";`, "", true},
		{"}", "unusual syntax", false},
	} {
		actions, why := scanAlone(c.before + `redirect "last";`)
		found := slices.ContainsFunc(actions, func(a Action) bool { return a.Target == "last" })
		if found != c.found || (why == "") != (c.want == "") || !strings.Contains(why, c.want) {
			t.Errorf("%.40q: found is %v, incomplete is %q", c.before, found, why)
		}
	}

	if _, why := Actions("main", func(string) (string, bool) { return "", false }); why == "" {
		t.Error("a script that could not be read counts as checked")
	}
}

func FuzzActions(f *testing.F) {
	seed.Corpus(f, 100, "{};\"\\#/*:.\r\n\xff",
		`if anyof (true) { fileinto :copy "a"; stop; } else { notify :message "b" "c"; } /* d */ include "e";`,
		"vacation text: # a\r\n..\r\n.\r\n; discard; return;")
	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace

	f.Fuzz(func(t *testing.T, data []byte) {
		text := string(data)
		actions, _ := scanAlone(`redirect "` + quote(text) + `";` + text)
		want := Action{Command: Redirect, Target: text, Script: "main", Line: 1, Always: true}
		if len(actions) == 0 || actions[0] != want {
			t.Fatalf("got %+v, want first %+v", actions, want)
		}
	})
}
