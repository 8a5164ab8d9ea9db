package mbox

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// sorted is a View of some names that counts how many records are looked at.
type sorted struct {
	names []Name
	seen  int
}

func (s *sorted) Index() uint64                { return 1 }
func (s *sorted) Len() int                     { return len(s.names) }
func (s *sorted) Get(n Name) (e Entry, _ bool) { return Entry{Name: n}, slices.Contains(s.names, n) }
func (s *sorted) Ascend(from Name, yield func(Entry) bool) {
	at, _ := slices.BinarySearchFunc(s.names, from, OrderDB.Compare)
	for _, n := range s.names[at:] {
		if s.seen++; !yield(Entry{Name: n}) {
			return
		}
	}
}

// A walk yields the same as one over everything that picks what counts, whatever names there are.
func TestWalk(t *testing.T) {
	rnd := rand.New(rand.NewPCG(7, 7))
	parts := []string{"user", "a", "b", "a b", "a-b", "a^b", "ab", "b ", "user2"}
	name := func() Name {
		var levels []string
		for range 1 + rnd.IntN(4) {
			levels = append(levels, parts[rnd.IntN(len(parts))])
		}
		domain := []string{"", "", "a!", "a.b!", "user.b!", "user.a.b!"}[rnd.IntN(6)]
		return Name(domain + strings.Join(levels, "."))
	}
	for range 2000 {
		v := &sorted{}
		for range rnd.IntN(40) {
			v.names = append(v.names, name())
		}
		slices.SortFunc(v.names, OrderDB.Compare)
		v.names = slices.Compact(v.names)
		w := Walk{Depth: rnd.IntN(4) - 1}
		if rnd.IntN(2) == 0 {
			n := name()
			w.Prefix = n[:rnd.IntN(len(n)+1)]
		}
		if rnd.IntN(3) == 0 {
			w.From = name()
		}
		if rnd.IntN(3) == 0 {
			w.Want = func(e Entry) bool { return len(e.Name)%2 == 0 }
		}
		var got, want []Name
		tops := make(map[Name]bool)
		for _, n := range v.names {
			if !strings.HasPrefix(string(n), string(w.Prefix)) || OrderDB.Compare(n, w.From) < 0 || w.Want != nil && !w.Want(Entry{Name: n}) {
				continue
			}
			if top, deeper := n.top(w.Depth); deeper {
				if tops[top] {
					continue
				}
				tops[top] = true
			}
			want = append(want, n)
		}
		w.Over(v, func(e Entry) bool { got = append(got, e.Name); return true })
		if !slices.Equal(got, want) {
			t.Fatalf("%q\nwith %+v\ngave %q\nwant %q", v.names, w, got, want)
		}
	}
}

// What is looked at follows what is yielded.
func TestWalkLeavesOut(t *testing.T) {
	v := &sorted{}
	for _, top := range []string{"", "example.com!"} {
		for i := range 2000 {
			v.names = append(v.names, Name(top+"user.u"+strings.Repeat("x", i%40)+string(rune('a'+i/40%26))), Name(top+"user.z.q"+strings.Repeat("x", i)))
		}
	}
	slices.SortFunc(v.names, OrderDB.Compare)
	v.names = slices.Compact(v.names)
	for _, w := range []Walk{{Depth: 0}, {Depth: -1, Prefix: "user.ua"}, {Depth: -1, Prefix: "example.com!user.ua"}, {Depth: -1, Prefix: "nobody"}} {
		v.seen = 0
		got := 0
		w.Over(v, func(Entry) bool { got++; return true })
		if v.seen > 2*got+2 {
			t.Errorf("%+v: looked at %d of %d for %d", w, v.seen, len(v.names), got)
		}
	}
}

func TestPatternDepth(t *testing.T) {
	for pattern, want := range map[string]int{"%": 0, "*": -1, "user/%": 1, "user/a/%/b": 3, "user/%*": -1, "INBOX": 0} {
		if got := CompilePattern("", pattern, '/').Depth(); got != want {
			t.Errorf("%s: %d, want %d", pattern, got, want)
		}
	}
}

func TestSubtreeStaysInItsDomain(t *testing.T) {
	v := &sorted{names: []Name{"example", "example.a", "example.org!lists", "example.org!lists.a", "example.org!user.jane", "example.z", "examples"}}
	slices.SortFunc(v.names, OrderDB.Compare)
	for root, want := range map[Name][]Name{
		"example":           {"example", "example.a", "example.z"},
		"example.org!lists": {"example.org!lists", "example.org!lists.a"},
	} {
		var got []Name
		Subtree(v, root, func(e Entry) bool {
			got = append(got, e.Name)
			return true
		})
		if !slices.Equal(got, want) {
			t.Errorf("Subtree(%s) = %v, want %v", root, got, want)
		}
	}
}
