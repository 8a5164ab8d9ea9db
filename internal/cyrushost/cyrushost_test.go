package cyrushost

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"murder/internal/mbox"
)

func TestBothDumpFormatsGiveTheStoredMailboxes(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	kinds := []struct {
		letters string
		bits    int
		stored  bool
	}{{"e", 0, true}, {"cl", 32, true}, {"em", 8, true}, {"ed", 16, false}, {"ei", 256, false}, {"er", 1, false}}
	stems := []string{"user.jane", "example.org!user.a^b.Sent Items", "{braces}", `say "hi"`, "Entw&APw-rfe"}

	for size := range 40 {
		var want []mbox.Name
		var lines, members []string
		for i := range size {
			name, kind := fmt.Sprint(stems[r.IntN(len(stems))], i), kinds[r.IntN(len(kinds))]
			lines = append(lines, fmt.Sprintf("%s\t%d default jane\tlrs\t\n", name, kind.bits))
			members = append(members, fmt.Sprintf(`%q: {"mbtype": %q, "name_history": [{"mbtype": "ed"}]}`, name, kind.letters))
			if kind.stored {
				want = append(want, mbox.Name(name))
			}
		}

		truncated := "{\n" + strings.Join(members, ",\n")
		for _, dump := range []string{strings.Join(lines, ""), truncated + "\n}\n"} {
			got, err := parseDump(bufio.NewReader(strings.NewReader(dump)))
			if err != nil || !slices.Equal(got, want) {
				t.Fatalf("got %q, %v from\n%s", got, err, dump)
			}
		}
		if _, err := parseDump(bufio.NewReader(strings.NewReader(truncated))); err == nil {
			t.Fatalf("a truncated dump was accepted:\n%s", truncated)
		}
	}
}

func TestCopyCoversEveryMailbox(t *testing.T) {
	units := CopyUnits([]mbox.Name{"user.jane.Sent", "user.jane", "x.org!user.a^b", "user.gone.Left", `x.org!"team".v1^2`})
	want := []syncRun{
		{args: []string{"-u", "--", "jane", "a.b@x.org"}},
		{args: []string{"-m", "--", "user/gone/Left", `"team"/v1.2@x.org`}},
		{[]string{"-R", "-f", "/dev/stdin"}, `QUOTA "user.gone.Left"` + "\nQUOTA \"x.org!\"\n" + `QUOTA "x.org!\"team\".v1^2"` + "\n"},
	}
	if got := syncRuns(mbox.Namespace{Virtual: true}, units); !reflect.DeepEqual(got, want) {
		t.Errorf("got %q", got)
	}
}
