package admin

import (
	"os/exec"
	"testing"
)

func TestSuggestedNamesStayText(t *testing.T) {
	if got, want := Suggest("mailbox resolve", "--force", "--holder BACKEND"), "murderctl mailbox resolve --holder BACKEND -- --force"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, name := range []string{"b$(echo${IFS}SUB);x", "o'neil \\ ü", "a\x1b[2Jb'\\", "a\u009b1", "a\u202e7", "two\nlines\t", "\xff"} {
		word := ShellWord(name)
		if Printable(word) != word {
			t.Errorf("%q is suggested as %q, which a terminal acts on", name, word)
		}
		if got, err := exec.CommandContext(t.Context(), "bash", "-c", "printf %s "+word).Output(); err != nil || string(got) != name {
			t.Errorf("the shell reads %s as %q, want %q: %v", word, got, name, err)
		}
	}
	if got, want := Printable("Entwürfe\x1b\u009b\u202e\xff"), `Entwürfe\x1b\u009b\u202e\xff`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
