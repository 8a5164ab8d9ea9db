package sievescan

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// summary has "!" after an action that always applies.
func summary(main string) string {
	scripts := map[string]string{"main": main, "other": "\nif x { return; } redirect \"o\"; include \"main\";"}
	var words []string
	actions, _ := Actions("main", func(name string) (string, bool) { text, ok := scripts[name]; return text, ok })
	for _, a := range actions {
		words = append(words, fmt.Sprintf("%d:%s(%s)%s%s", a.Line, a.Command, a.Target,
			map[bool]string{true: "copy"}[a.Copy], map[bool]string{true: "!"}[a.Always]))
	}
	return strings.Join(words, " ")
}

func TestActions(t *testing.T) {
	for script, want := range map[string]string{
		"":                    "",
		"\ufeff\r\nDISCARD ;": "2:discard()!",
		"keep; discard;":      "1:discard()",
		`snooze :mailbox "Later" "09:00"; discard;`:                            `1:fileinto(\Snoozed)! 1:discard()`,
		`implicit_keep_target :specialuse "\\Junk" "Junk";`:                    "1:fileinto(Junk)",
		`implicit_keep_target "Junk"; discard;`:                                "1:fileinto(Junk) 1:discard()!",
		"fileinto :flags \"a\" text:\nb\n.\n;":                                 "1:fileinto()!",
		`archive "a"; discard;`:                                                "1:discard()",
		"stop; discard;":                                                       "",
		`if size :over 1M { stop; } ereject "no";`:                             "1:reject()",
		`if header :is "a" ["true", "}"] { discard; }`:                         "1:discard()",
		"if false # true\n{ discard; } else { redirect \"a\"; }":               "2:redirect(a)!",
		`if allof (true) { discard; stop; } elsif x { keep; }`:                 "1:discard()!",
		`if x { } elsif true { discard; } else { redirect "a"; }`:              "1:discard()",
		`fileinto :copy :flags ["\\Seen"] "Entwürfe \"1\"";`:                   `1:fileinto(Entwürfe "1")copy!`,
		"vacation text: # c\r\ndiscard;\r\n..\r\n\"\r\n.\r\n; redirect \"a\";": "6:redirect(a)!",
		`include :personal "other"; redirect "a";`:                             "2:redirect(o) 1:redirect(a)!",
		`include :global "other"; discard;`:                                    "1:include(other)! 1:discard()",
	} {
		if got := summary(script); got != want {
			t.Errorf("%q: got %q, want %q", script, got, want)
		}
	}
}

func TestGlobals(t *testing.T) {
	for script, want := range map[string]string{
		`require ["include"]; if x { include :optional :GLOBAL "spam"; } include :personal "mine";`: "spam",
		"# include :global \"a\";\n/* include :global \"b\";\n */ keep;":                            "",
		"vacation text:\r\ninclude :global \"b\";\r\n.\r\n; include :global \"c\";":                 "c",
	} {
		if got := strings.Join(Globals(script), " "); got != want {
			t.Errorf("%q: got %q, want %q", script, got, want)
		}
	}
}

func TestQuotedCommandsDoNotCount(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{"discard;", "stop;", "{", "}", `"`, `\`, "#", " /* ", "text:", "if true", " ", "\xff"}
	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace
	for range 300 {
		noise := ""
		for range random.IntN(12) {
			noise += parts[random.IntN(len(parts))]
		}
		summary(noise) // must end

		script := fmt.Sprintf("# %s\n/* %[1]s */ set \"%s\" text:\n%[1]s\n.\n; redirect \"a\";", noise, quote(noise))
		if got := summary(script); got != "5:redirect(a)!" {
			t.Fatalf("%q: got %q", script, got)
		}
	}
}
