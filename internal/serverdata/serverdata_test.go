package serverdata

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
)

// side is a server whose items are in memory.
type side struct {
	items  Items
	agreed Agreement
}

// itemsOf has an item for each letter. Its case is the version.
func itemsOf(letters string) Items {
	items := Items{}
	for _, c := range letters {
		items[strings.ToLower(string(c))] = Item{Source: []byte{byte(c)}}
	}
	return items
}

func sideOf(now, agreed string, generation uint64) side {
	return side{itemsOf(now), Agreement{generation, digest(itemsOf(agreed))}}
}

func (s side) merge(replica side) Items {
	return Merge(Snapshot{Items: s.items, Sum: digest(s.items)}, Snapshot{Items: replica.items, Sum: digest(replica.items)}, s.agreed, replica.agreed)
}

func TestMerge(t *testing.T) {
	for name, c := range map[string]struct {
		active, replica side
		want            string
	}{
		"a new pair":                  {sideOf("ab", "", 0), sideOf("Bc", "", 0), "abc"},
		"changes on the active one":   {sideOf("Bc", "ab", 1), sideOf("ab", "ab", 1), "Bc"},
		"changes on the replica":      {sideOf("ab", "ab", 1), sideOf("Bc", "ab", 1), "ab"},
		"a reinstalled replica":       {sideOf("ab", "ab", 5), sideOf("B", "", 0), "ab"},
		"a restored replica":          {sideOf("B", "B", 5), sideOf("ab", "ab", 2), "B"},
		"a reinstalled active server": {sideOf("", "", 0), sideOf("ab", "ab", 5), "ab"},
		"a restored active server":    {sideOf("a", "a", 2), sideOf("Ab", "Ab", 5), "Ab"},
		"and a damaged replica":       {sideOf("a", "a", 2), sideOf("", "Ab", 5), "a"},
		"edited after a restore":      {sideOf("A", "ab", 2), sideOf("ab", "ab", 5), "A"},
	} {
		if got := c.active.merge(c.replica); !reflect.DeepEqual(got, itemsOf(c.want)) {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}

// The replica's update fails at random: at once, or after it has written the items.
func TestFailedCopiesNeverChangeTheActiveServer(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	active, replica := sideOf("", "", 0), sideOf("", "", 0)
	for step := range 3000 {
		if letter := string("abcABC"[r.IntN(6)]); r.IntN(2) == 0 {
			maps.Copy(active.items, itemsOf(letter))
		} else {
			delete(active.items, strings.ToLower(letter))
		}

		merged := active.merge(replica)
		if !reflect.DeepEqual(merged, active.items) {
			t.Fatalf("step %d: %v became %v", step, active.items, merged)
		}
		active.agreed = Agreement{max(active.agreed.Generation, replica.agreed.Generation) + 1, digest(merged)}
		switch r.IntN(4) {
		case 0:
			replica.items = maps.Clone(merged)
		case 1:
			replica = side{maps.Clone(merged), active.agreed}
			active, replica = replica, active // a switchover
		}
	}
}

func TestParseDenied(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	text := func(alphabet string) (b []byte) {
		for b = []byte{}; r.IntN(5) > 0; {
			b = append(b, alphabet[r.IntN(len(alphabet))])
		}
		return b
	}
	for range 500 {
		out, want, got := "", Items{}, Items{}
		for i := range r.IntN(4) {
			user, item := fmt.Sprintf("%s%d", text("a -/%\xe9"), i), Item{Services: text("a*, !"), Message: text("a \t\n\xe9")}
			out += fmt.Sprintf("%s\t2\t%s\t%s\n", user, item.Services, item.Message)
			want[key("deny", "", user)] = item
		}
		if parseDenied(out, got); !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %v, want %v", out, got, want)
		}
	}
}

func newStore(t *testing.T, fullHash string) (s Store, dir string) {
	dir = t.TempDir()
	options := map[string]string{"configdirectory": dir + "/conf", "sievedir": dir + "/sieve", "fulldirhash": fullHash}
	return Store{Option: func(name string) string { return options[name] }}, dir
}

func replace(t *testing.T, s Store, items Items) error {
	return s.Write(t.Context(), Update{Sum: s.Read(t.Context()).Sum, Items: items, Partner: "be2"}, slog.New(slog.DiscardHandler))
}

func TestScriptsAreWrittenAsRead(t *testing.T) {
	want := Items{
		key("sieve", "", "spam"):              {Source: []byte("new"), Bytecode: []byte("old"), Stale: true},
		key("sieve", "", "caf\xe9.v2"):        {Source: []byte{}},
		key("sieve", "example.net", "binary"): {Bytecode: []byte{0, 1}},
		key("sieve", "1.example", "both"):     {Source: []byte("a"), Bytecode: []byte("b")},
	}
	for _, fullHash := range []string{"no", "yes"} {
		s, dir := newStore(t, fullHash)
		if err := replace(t, s, want); err != nil {
			t.Fatal(err)
		}
		if got := s.Read(t.Context()); !reflect.DeepEqual(got.Items, want) || got.Sum != got.Agreed["be2"].Sum {
			t.Errorf("got %+v", got)
		}

		if err := replace(t, s, Items{}); err != nil {
			t.Fatal(err)
		}
		kept, _ := filepath.Glob(dir + "/conf/murder/replaced/*/*")
		if got := s.Read(t.Context()); len(got.Items) > 0 || len(kept) != 6 {
			t.Errorf("after the removal: %+v, and the copies %v", got, kept)
		}
	}
}

func TestKeysNameNoPath(t *testing.T) {
	s, dir := newStore(t, "no")
	for _, bad := range []string{"", "sieve", "sieve//", "sieve/../a", "sieve/./a", "sieve//../a", "sieve//..%2Fa", "sieve/%2E%2E/a",
		"sieve/a%2F../a", "sieve//%", "deny/a/b", "deny//a%0Ab", "other//a"} {
		if err := replace(t, s, Items{bad: {Source: []byte("keep;")}}); err == nil || !strings.Contains(err.Error(), "not a valid name") {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		t.Errorf("it wrote %v", files)
	}
}

func TestUpdateKeepsALaterEdit(t *testing.T) {
	s, dir := newStore(t, "no")
	if err := replace(t, s, Items{"sieve//a": {Source: []byte("a"), Bytecode: []byte("b")}}); err != nil {
		t.Fatal(err)
	}
	before := s.Read(t.Context())
	if err := os.Chtimes(dir+"/sieve/global/a.script", time.Time{}, time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}

	err := s.Write(t.Context(), Update{Sum: before.Sum}, slog.New(slog.DiscardHandler))
	if got := s.Read(t.Context()); err == nil || !got.Items["sieve//a"].Stale {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestRepeatedUpdateSucceeds(t *testing.T) {
	s, _ := newStore(t, "no")
	u := Update{Sum: s.Read(t.Context()).Sum, Items: Items{"sieve//a": {Source: []byte("a")}}}
	for range 2 {
		if err := s.Write(t.Context(), u, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLargeDataHasOnlyASum(t *testing.T) {
	s, _ := newStore(t, "no")
	items := Items{}
	for _, name := range []string{"a", "b", "c"} {
		items[key("sieve", "", name)] = Item{Source: make([]byte, 900<<10)}
	}
	if err := replace(t, s, items); err != nil {
		t.Fatal(err)
	}
	if got := s.Read(t.Context()); got.Items != nil || got.Sum != digest(items) || !strings.Contains(got.Error, "3 MiB") {
		t.Errorf("got %d items, the sum %q and the error %q", len(got.Items), got.Sum, got.Error)
	}
}
