package cyrussync

import (
	"fmt"
	"maps"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/test/kit/seed"
)

func TestAnyJournalIsReadBack(t *testing.T) {
	r := seed.Rand(t)
	for range 20 {
		notes, want := map[string]string{}, map[journalRoot]received{}
		for user := range 1 + r.IntN(4) {
			var root cyrusadmin.Folder
			root.Name, root.UniqueID = mbox.Name(fmt.Sprintf("user.%d %c", user, r.IntN(300))), strconv.Itoa(r.IntN(2))
			marks := received{}
			for range 1 + r.IntN(100) {
				marks[fmt.Sprintf("%x", r.Uint64())] = mark{r.Uint32(), r.Uint64(), r.Uint64()}
			}
			want[journalRoot{root.Name, root.UniqueID}] = marks
			maps.Copy(notes, Failover{}.journalNotes(root, marks))
		}

		got, keys := map[journalRoot]received{}, 0
		for root, e := range parseJournal(notes) {
			got[root], keys = e.marks, keys+len(e.keys)
		}
		if !reflect.DeepEqual(got, want) || keys != len(notes) {
			t.Fatalf("got %v in %d of %d notes, want %v", got, keys, len(notes), want)
		}
	}
}

// Marks are stored in mailbox annotations. A corrupt one must not affect the next.
func FuzzMarks(f *testing.F) {
	seed.Corpus(f, 100, "/: -9x", "1/2/3:a 4294967295/18446744073709551615/0:b")
	f.Fuzz(func(t *testing.T, data []byte) {
		got := parseMarks(strings.Fields(string(data) + " 7/8/9:last"))
		if again := parseMarks(got.words()); got["last"] != (mark{7, 8, 9}) || !maps.Equal(got, again) {
			t.Errorf("got %v, then %v", got, again)
		}
	})
}
