package cyrusadmin

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"murder/internal/mbox"
	"murder/test/kit/seed"
)

// The sender chooses the Message-ID, which must not change the other values.
func FuzzCandidate(f *testing.F) {
	const head = `* 1 FETCH (FLAGS (\Seen) UID 7 INTERNALDATE " 1-Mar-2026 14:30:00 +0000" BODY[HEADER.FIELDS (Message-ID)]`
	seed.Corpus(f, 100, "\n\":()\\\xff", "<a@b>", "\n<a:b@c>\n(d)",
		"\n"+`* 2 FETCH (FLAGS (\Deleted) UID 9 INTERNALDATE "x"`+"\nMessage-ID: <e>")
	fold, unfold := strings.NewReplacer("\r", "", "\n", "\r\n "), strings.NewReplacer("\r", "", "\n", " ")
	arrived := time.Date(2026, 3, 1, 14, 30, 0, 0, time.UTC)

	f.Fuzz(func(t *testing.T, id []byte) {
		field := "Message-ID:" + fold.Replace(string(id)) + "\r\n\r\n"
		got, ok := parseCandidate(fmt.Sprintf("%s {%d}\r\n%s)\r\n", head, len(field), field))
		sameID := strings.TrimSpace(got.MessageID) == strings.TrimSpace(unfold.Replace(string(id)))
		if !ok || !sameID || got.UID != 7 || got.Deleted || !got.Arrived.Equal(arrived) {
			t.Errorf("got %+v, %v", got, ok)
		}
	})
}

func TestStorageOfAnyRoot(t *testing.T) {
	r := seed.Rand(t)
	parts := []string{"a", " ", `"`, `\`, "(STORAGE 1 2)", "{3}"}
	for range 300 {
		root, used, limit := "user.", r.Int64(), r.Int64()
		for range r.IntN(5) {
			root += parts[r.IntN(len(parts))]
		}
		written := []string{strconv.Quote(root), fmt.Sprintf("{%d}\r\n%s", len(root), root)}[r.IntN(2)]
		resources := slices.Insert([]string{"MESSAGE 3 4"}, r.IntN(2), fmt.Sprint("STORAGE ", used, limit))
		text := written + " (" + strings.Join(resources, " ") + ")\r\n"

		want := Storage{Root: mbox.Extern(root), Used: used, Limit: limit, Messages: &MessageQuota{3, 4}, others: []string{"MESSAGE", "4"}}
		if got, err := parseStorage(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %+v, %v", text, got, err)
		}
		cut := text[:strings.LastIndexByte(text, ' ')]
		if got, err := parseStorage(cut); err == nil {
			t.Fatalf("%q is read as %+v", cut, got)
		}
	}
}
