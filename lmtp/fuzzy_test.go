package lmtp

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"murder/internal/mbox"
)

// countingView counts the records that it yields.
type countingView struct {
	mbox.View
	visited int
}

func (v *countingView) Ascend(from mbox.Name, yield func(mbox.Entry) bool) {
	v.View.Ascend(from, func(e mbox.Entry) bool { v.visited++; return yield(e) })
}

func anyName(mbox.Name) bool { return true }

func TestFuzzyMatchEqualsAFullScan(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[rng.IntN(len(from))] }
	name := func() mbox.Name {
		s := pick("", "", "a.b!", "a!")
		for i := range 1 + rng.IntN(3) {
			s += "."[:min(i, 1)] + pick("a", "A", "a b", "A-b", "a_B", "a^b", "a^z", "user", "User")
		}
		return mbox.Name(s)
	}
	for range 50 {
		var entries []mbox.Entry
		for range 40 {
			entries = append(entries, mbox.Entry{Name: name(), State: mbox.Active, Location: "be1!default"})
		}
		v := newDirectory(entries...).View()
		for range 40 {
			wanted := name()
			domain, _ := wanted.Split()
			var want mbox.Name
			v.Ascend("", func(e mbox.Entry) bool {
				d, local := e.Name.Split()
				if d == domain && !strings.HasPrefix(string(local)+".", "user.") && len(e.Name) > len(want) &&
					strings.HasPrefix(fuzzyForm(wanted)+".", fuzzyForm(local)+".") {
					want = e.Name
				}
				return true
			})
			if got, _ := fuzzyMatch(v, wanted, anyName); got.Name != want {
				t.Fatalf("%q matches %q, want %q", wanted, got.Name, want)
			}
		}
	}
}

func TestFuzzyMatchCostIgnoresOtherFolders(t *testing.T) {
	visited := func(folders int) int {
		var entries []mbox.Entry
		for i := range folders {
			entries = append(entries, active(mbox.Name(fmt.Sprint("shared.list", i)), "be1"), active(mbox.Name(fmt.Sprintf("d%d.org!shared", i)), "be1"))
		}
		v := &countingView{View: newDirectory(entries...).View()}
		if e, found := fuzzyMatch(v, "shared.lists", anyName); found {
			t.Errorf("found %q", e.Name)
		}
		return v.visited
	}
	if few, many := visited(100), visited(1000); many != few {
		t.Errorf("%d records visited among 100 folders, %d among 1000", few, many)
	}
}
