package imap

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"murder/internal/imapwire"
)

func TestAnnotationValuesSurvive(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{"NIL", " ", "(", ")", `"`, `\`, "\r\n", "\x00", "\xff", "{3}", "BODY[] "}
	for range 500 {
		value := ""
		for range random.IntN(6) {
			value += parts[random.IntN(len(parts))]
		}
		fetched := fmt.Sprintf("(/altsubject (value.priv NIL) %sthrid (value.shared \"1\") /comment (value.priv NIL value.shared {%d}\r\n%s))",
			cyrusEntries, len(value), value)

		want := fmt.Sprintf(` ANNOTATION ("/comment" ("value.shared" %s))`, imapwire.AppendString(nil, value))
		if got, err := annotationArgument(fetched); err != nil || string(got) != want {
			t.Fatalf("%q: got %q, %v", fetched, got, err)
		}
		truncated := fetched[:random.IntN(len(fetched))]
		if got, err := annotationArgument(truncated); err == nil {
			t.Fatalf("%q: got %q", truncated, got)
		}
	}
}

func TestMoveThatWouldLoseAnnotations(t *testing.T) {
	for size, want := range map[int]string{1: "x NO [CANNOT] ...annotations", maxTaken: "x NO [LIMIT] ..."} {
		inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
			b1 := r.stubs["b1"]
			b1.change(func(b *stub) { b.caps += " " + annotateCapability })
			r.learnCapabilities()
			d := r.login("A", "alice")
			d.do("SELECT INBOX")
			b1.fail("UID_FETCH", fmt.Sprintf(`* 1 FETCH (UID 1 ANNOTATION (/comment (value.priv {%d}\n%s)) BODY[] {3}\none)\nTAG OK done`,
				size, strings.Repeat("x", size)))

			d.send("x MOVE 1 " + sharedFolder)
			d.expect(want)
			d.send("y NOOP")
			d.expect("y OK ...")
			if b1.count("user.alice") != 3 || r.stubs["b2"].count("shared") != 1 {
				t.Error("a mailbox has changed")
			}
		})
	}
}
