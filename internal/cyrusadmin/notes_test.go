package cyrusadmin

import (
	"slices"
	"strings"
	"testing"
)

func TestNotesKeepOtherAnnotations(t *testing.T) {
	f := Folder{annotations: []byte(` ANNOTATIONS (%(ENTRY /specialuse USERID jane MODSEQ 7 VALUE "\\Sent"))`)}
	long := strings.Repeat("0123456789 ", 5000)
	f = f.WithNote("a", long).WithNote("ab", "other")
	if f.Note("a") != long || f.Note("ab") != "other" || f.Note("b") != "" {
		t.Errorf("the notes are %.20q, %q and %q", f.Note("a"), f.Note("ab"), f.Note("b"))
	}
	if f = f.WithNote("a", "short"); f.Note("a") != "short" {
		t.Errorf("the replaced note is %.20q", f.Note("a"))
	}
	if got, want := f.Annotations(), []Annotation{{"/specialuse", "jane", `\Sent`}}; !slices.Equal(got, want) || !strings.Contains(string(f.annotations), "MODSEQ 7") {
		t.Errorf("the annotations are %v, from %s", got, f.annotations)
	}
	if got := (Folder{}).WithNote("a", "first").Note("a"); got != "first" {
		t.Errorf("the note of a folder without annotations is %q", got)
	}
}
